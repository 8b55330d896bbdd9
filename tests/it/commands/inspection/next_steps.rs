//! The message about an ordinary mistake says what to do instead.

use std::io::{self, Read as _, Write as _};
use std::net::TcpListener;

use super::WorkingDir;
use crate::support::ports::closed_port;
use crate::support::run_with_input;

#[test]
fn a_mistake_gets_its_remedy() {
    let cwd = WorkingDir::new();
    run_with_input(&mut cwd.command(&["produce", "t", "-d", "data"]), "{}").succeeded();
    cwd.klamm(&["consume", "t", "-e", "-g", "billing", "-d", "data"]).succeeded();
    for (line, code, remedy) in [
        ("serve data", 1, "'klamm serve -d data'"),
        (
            "serve -d n --node 1 --listen ADDRESS --quorum 1@ADDRESS",
            2,
            "'--listen' and this node's entry in '--quorum'",
        ),
        ("count t -d data --where level==\"error\"", 2, "a dot: .level"),
        ("count t -d data --where .level==info", 2, "as in \"info\""),
        ("count t -d data --where key==\"a\"", 2, "'$key'"),
        ("count t -d data --grep GET(/cart", 2, "unclosed group; '--fixed-strings'"),
        ("count t -d data --grep k:(", 2, "a backslash"),
        ("consume t -d data --key 42", 2, "'klamm get TOPIC KEY --all -d data'"),
        ("backup -d data", 2, "<BACKUP>"),
        ("restore -d data", 2, "<BACKUP>"),
        ("backup data safe -b ADDRESS", 1, "'klamm backup safe -d data'"),
        ("groups lag biling -d data", 1, "did you mean billing?"),
        ("groups delete biling --execute -d data", 1, "did you mean billing?"),
        ("groups delete-offsets biling t -d data", 1, "did you mean billing?"),
    ] {
        let line = line.replace("ADDRESS", &closed_port());
        let message = cwd.klamm(&Vec::from_iter(line.split(' '))).failed(code);
        assert!(message.contains(remedy), "{line}: {message}");
    }
}

#[test]
fn a_port_of_another_protocol_is_told_from_a_closed_one() {
    for (response, reason) in [
        ("", "accepts connections, but does not answer as a Kafka broker does"),
        ("HTTP/1.1 400 Bad Request\r\n\r\n", "answers as an HTTP server"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().map_while(Result::ok) {
                // The client may leave at any time.
                let _ = stream.read_exact(&mut [0; 4]);
                let _ = stream.write_all(response.as_bytes());
                let _ = io::copy(&mut stream, &mut io::sink());
            }
        });
        // On a busy machine, an attempt can time out before it has come that far.
        let fails_for_reason = |timeout: &str| {
            let list = ["topics", "list", "--timeout", timeout, "-b", &address];
            WorkingDir::new().klamm(&list).failed(1).contains(reason)
        };
        assert!(["100ms", "1s", "10s"].into_iter().any(fails_for_reason), "{reason}");
    }
}

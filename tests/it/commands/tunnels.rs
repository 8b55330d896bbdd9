//! Brokers that are reached at another address than they advertise.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;

use socket2::{Domain, Socket, Type};

use crate::support::ports::closed_port;
use crate::support::{Process, Server, klamm, run, run_with_input};

fn command(broker: &Server, line: &str) -> Command {
    let mut command = klamm();
    command.args(line.split_whitespace()).args(["-b", broker.address()]);
    command
}

/// The `-X` flag that a message advises.
fn advised(message: &str) -> &str {
    message.split('\'').find(|part| part.starts_with("-X ")).unwrap_or_else(|| panic!("{message}"))
}

#[test]
fn the_advised_setting_makes_every_kind_of_connection_work() {
    let advertised = closed_port();
    let broker = Server::start(&["--advertise", &advertised, "--topic", "t"]);
    let warning = Process::start(&mut command(&broker, "tail t")).log_line();
    let address = broker.address();
    let problem = format!(
        "warning: {address} answers, but its broker advertises {advertised}, which refuses connections;"
    );
    assert!(warning.starts_with(&problem), "{warning}");
    let setting = advised(&warning);

    let failed = run(&mut command(&broker, "consume t -e --jq . -X default.api.timeout.ms=100")).failed(1);
    assert_eq!(failed.matches("answers, but").count(), 1, "{failed}");
    assert_eq!(advised(failed.lines().last().unwrap()), setting);
    assert_eq!(advised(&run(&mut command(&broker, "check")).out), setting);
    assert_eq!(advised(&run(&mut command(&broker, "bench produce t -n 1")).failed(1)), setting);

    for line in
        ["produce t --transactional-id x", "consume t -e -g g", "check --topic t", "bench produce t -n 1"]
    {
        let output = run_with_input(&mut command(&broker, &format!("{line} {setting}")), "a\n");
        assert!(!output.failed(0).contains("tunnel"), "{output:?}");
    }
}

#[test]
fn dropped_packets_get_the_warning_too() {
    // The kernel drops further SYNs while the queue of a listener is full.
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    listener.listen(0).unwrap();
    let silent = listener.local_addr().unwrap().as_socket().unwrap();
    let _queued = TcpStream::connect(silent).unwrap();
    let broker = Server::start(&["--advertise", &silent.to_string(), "--topic", "t"]);
    let tail = Process::start(&mut command(&broker, "tail t -X socket.connection.setup.timeout.ms=600000"));
    assert!(tail.log_line().contains("which does not respond; behind a tunnel"));
}

#[test]
fn a_port_that_accepts_and_closes_gets_the_warning_too() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let broker = Server::start(&["--advertise", &listener.local_addr().unwrap().to_string(), "--topic", "t"]);
    std::thread::spawn(move || listener.incoming().for_each(drop));
    for line in ["tail t", "top --json"] {
        let warning = Process::start(&mut command(&broker, line)).log_line();
        assert!(warning.contains("does not answer as that broker would; behind a tunnel"), "{warning}");
    }
}

#[test]
fn a_pair_keeps_the_check_of_the_cluster_and_errors_show_both_addresses() {
    let other = Server::start(&["--topic", "t"]);
    let broker = Server::start(&["--advertise", other.address(), "--topic", "t"]);
    let warning = Process::start(&mut command(&broker, "tail t")).log_line();
    assert!(warning.contains("which leads to another node; behind a tunnel"), "{warning}");
    let error = run(&mut command(&broker, "bench produce t --duration 1s")).failed(1);
    assert!(error.contains("leads to another cluster") && error.contains("behind a tunnel"), "{error}");
    let checked = run(&mut command(&broker, "check -X klamm.connect.to=a:1=b:1"));
    assert!(checked.out.contains(&format!("add the pair {}=localhost:PORT", other.address())), "{checked:?}");
    let pair = format!("-X klamm.connect.to={0}={0}", other.address());
    let checked = run(&mut command(&broker, &format!("check {pair}")));
    assert!(checked.code == Some(4) && checked.out.contains(") leads to another cluster"), "{checked:?}");

    let closed = closed_port();
    let mapped = |to: &str| format!("-X klamm.connect.to=a.invalid:1={to} -b a.invalid:1 --timeout 100ms");
    let run_line = |line: String| run(klamm().args(line.split(' ')));
    let error = run_line(format!("topics list {}", mapped(&closed))).failed(1);
    assert!(error.contains(&format!("cannot connect to a.invalid:1 (through {closed})")), "{error}");
    let error = run_line(format!(
        "schemas list --schemas http://a.invalid:1 -X klamm.connect.to=a.invalid:1={closed}"
    ))
    .failed(1);
    assert!(error.contains(&format!("http://a.invalid:1/ (through {closed})")), "{error}");
    let error = run_line(format!("topics list {}", mapped("7000"))).failed(2);
    assert!(error.contains("expected ADVERTISED_HOST:PORT=REACHABLE_HOST:PORT"), "{error}");
}

#[test]
fn a_second_cluster_is_advised_to_use_its_own_file() {
    let source = Server::start(&["--advertise", &closed_port(), "--topic", "t"]);
    let target = Server::start(&[]);
    let mirror = Process::start(&mut command(&target, &format!("mirror run t --from {}", source.address())));
    assert!(mirror.wait_for_log("answers, but").contains("into the file of '--from-config FILE'"));
}

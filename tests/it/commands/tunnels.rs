//! Brokers that are reached at another address than they advertise.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::{io, thread};

use socket2::{Domain, Socket, Type};

use crate::support::ports::{closed_port, free_port};
use crate::support::{NO_CLIENT_TIMEOUTS, Process, Server, klamm, run, run_with_input};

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
fn commands_that_neither_follow_nor_wait_give_up_and_advise_once() {
    let broker = Server::start(&["--advertise", &closed_port(), "--topic", "t:3"]);
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("lines"), "a\n").unwrap();
    let start = |line: &str| {
        let (line, program) = line.split_once(" -- ").map_or((line, None), |(line, it)| (line, Some(it)));
        let mut command = command(&broker, &format!("{line} --timeout 1s"));
        command.current_dir(dir.path()).args(NO_CLIENT_TIMEOUTS).arg("-Xdelivery.timeout.ms=3600000");
        Process::start(command.args(program.into_iter().flat_map(|program| ["--", program])))
    };
    let lines = [
        "count t",
        "get t key",
        "consume t -e --jq .",
        "consume t -e -g g",
        "tail t -e",
        "pipe t u -g g -e -- cat",
        "work t -g g -e -- cat",
        "produce t lines",
        "produce t --resume lines",
        "backup copy",
        "offsets get t",
        "groups describe g",
        "topics create u",
    ];
    for (line, mut process) in lines.into_iter().zip(lines.map(start)) {
        let log = process.wait().failed(1);
        assert_eq!(log.matches("klamm.connect.to").count(), 1, "{line}: {log}");
        let last = log.lines().last().unwrap();
        assert!(last.starts_with("error: ") && last.contains("Connection refused"), "{line}: {log}");
    }
}

#[test]
fn followers_and_open_pipes_wait_until_the_tunnel_is_there() {
    let advertised = format!("127.0.0.1:{}", free_port());
    let broker = Server::start(&["--advertise", &advertised, "--topic", "t"]);
    let start = |line: &str| Process::start(&mut command(&broker, &format!("{line} --timeout 1s")));
    let mut producer = Process::with_input(
        &mut command(&broker, "produce t --timeout 1s -X delivery.timeout.ms=3600000"),
        "a\n",
    );
    let readers = ["tail t -n +1", "consume t -g g -X auto.offset.reset=earliest"].map(start);
    for process in readers.iter().chain([&producer]) {
        process.wait_for_log("answers, but");
    }
    start("count t").wait().failed(1);
    forward(&advertised, broker.address());
    producer.finish().succeeded();
    for reader in &readers {
        assert_eq!(reader.line(), "a");
        assert_eq!(reader.log().matches("klamm.connect.to").count(), 1, "{}", reader.log());
    }
}

fn forward(from: &str, to: &str) {
    let (listener, to) = (TcpListener::bind(from).unwrap(), to.to_owned());
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let Ok(broker) = TcpStream::connect(&to) else { return };
            let back = (broker.try_clone().unwrap(), client.try_clone().unwrap());
            for (mut from, mut to) in [(client, broker), back] {
                thread::spawn(move || io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Both)));
            }
        }
    });
}

#[test]
fn a_bootstrap_port_that_accepts_and_closes_may_be_a_dead_tunnel() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || listener.incoming().for_each(drop));
    for line in ["topics list", "topics list -X security.protocol=SSL", "check", "bench produce t -n 1"] {
        let output = run(klamm().args(line.split(' ')).args(["-b", &address, "--timeout", "500ms"]));
        assert!(format!("{}{}", output.out, output.err).contains("a dead tunnel"), "{line}: {output:?}");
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
    thread::spawn(move || listener.incoming().for_each(drop));
    for line in ["tail t", "top --json"] {
        let warning = Process::start(&mut command(&broker, line)).log_line();
        assert!(warning.contains("closes each connection, as a dead tunnel does; behind a"), "{warning}");
    }
    assert!(advised(&run(&mut command(&broker, "check")).out).ends_with(broker.address()));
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

#[test]
fn a_broker_that_cannot_be_asked_is_not_said_to_have_no_registry() {
    let broker = Server::start(&["--advertise", &closed_port()]);
    let error = run(&mut command(&broker, "schemas list -Xdefault.api.timeout.ms=500")).failed(1);
    assert!(error.contains("cannot ask the brokers for their schema registry"), "{error}");
}

//! A shell for single cases, whose exit codes and messages are asserted.

use super::binary;
use super::shell::{Output, Shell};

pub const ONE_PARTITION_EACH: &str =
    "--set offsets.topic.num.partitions=1 --set transaction.state.log.num.partitions=1";

pub struct User(pub Shell);

impl User {
    pub fn after(line: &str) -> Self {
        let mut user = Self(Shell::start(&binary()));
        user.run(line, 0);
        user
    }

    #[track_caller]
    pub fn run(&mut self, line: &str, code: i32) -> Output {
        let output = self.0.run(line).unwrap_or_else(|it| panic!("{line}: {}", it.details));
        assert_eq!(output.code, code, "{line}: {output:?}");
        output
    }

    #[track_caller]
    pub fn hears(&mut self, line: &str, code: i32, phrases: &[&str]) {
        let output = self.run(line, code);
        assert!(phrases.iter().all(|it| output.stderr.contains(it)), "{line}: {output:?}");
    }

    #[track_caller]
    pub fn sees(&mut self, line: &str, words: &str) {
        assert_eq!(Vec::from_iter(self.run(line, 0).stdout.split_whitespace()).join(" "), words, "{line}");
    }

    pub fn serve(&mut self) {
        // With syncs, timing would decide whether a journal mends the damage that follows.
        let flags = format!("--no-sync {ONE_PARTITION_EACH}");
        self.0.start_broker("broker", "d", &flags).unwrap_or_else(|it| panic!("{}", it.details));
        self.run(r#"at="-b $broker_address""#, 0);
    }
}

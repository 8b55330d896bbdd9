//! The pattern of topics that a member of a group subscribes to, in RE2's syntax. What it is translated to cannot close the group
//! that makes it match whole names.
#![no_main]

#[path = "../../src/coordinator/group/consumer/re2.rs"]
mod re2;

use libfuzzer_sys::fuzz_target;

const SEEDS: [(u8, &str); 4] = [
    (0, r"orders\..*|pay(ments)?-[0-9]{1,3}"),
    (0, r"(?i)\Qa.b\E[[:alpha:]\d\-]+?\pL\x{41}\101"),
    (0, r"(?P<name>a|b)*[^]a-z&&~]{,2}\z"),
    (0, r"^(?s:.)\b\C$"),
];

fuzz_target!(init: klamm_fuzz::write_texts("topic_pattern", &SEEDS), |data: &[u8]| {
    let Some(Ok(pattern)) = data.get(1..).map(str::from_utf8) else { return };
    let Ok(translated) = re2::translate(pattern) else { return };
    let is_valid = |text: &str| regex_syntax::ast::parse::Parser::new().parse(text).is_ok();
    assert!(!is_valid(&format!("(?:{translated})")) || is_valid(&translated), "{translated}");
});

//! Parses `sasl.jaas.config` and JAAS files: a broker's PLAIN users, and a client's credentials.
//!
//! ```text
//! org.apache.kafka.common.security.plain.PlainLoginModule required username="broker" password="…" user_anna="…";
//! ```
//! The grammar is that of Java's tokenizer as Kafka configures it: words, quoted strings with C escapes, comments. A
//! file has named sections of such entries: `KafkaServer { … };`.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use thiserror::Error;

use crate::Secret;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Module {
    Plain,
    Scram,
    OAuthBearer,
    /// Not supported by klamm.
    Kerberos,
    /// Any other class.
    Other(String),
}

/// One login module with its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub module: Module,
    class: String,
    options: Vec<(String, Secret)>,
}

/// Never quotes the configuration, which contains passwords.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("the JAAS configuration {0}")]
pub struct JaasError(String);

#[derive(Debug, PartialEq)]
enum Token {
    Word(String),
    Equals,
    End,
    Open,
    Close,
}

impl Module {
    fn of_class(class: &str) -> Self {
        match class.rsplit('.').next().unwrap_or_default() {
            "PlainLoginModule" => Self::Plain,
            "ScramLoginModule" => Self::Scram,
            "OAuthBearerLoginModule" => Self::OAuthBearer,
            "Krb5LoginModule" => Self::Kerberos,
            _ => Self::Other(class.to_owned()),
        }
    }
}

impl Entry {
    /// The last occurrence wins.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// Whether the user name and password are a delegation token's: `tokenauth="true"`.
    pub fn is_by_token(&self) -> bool {
        self.option("tokenauth").is_some_and(|value| value.reveal().eq_ignore_ascii_case("true"))
    }

    /// The users that a broker's entry defines: `user_NAME="PASSWORD"`.
    pub fn users(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().filter_map(|(name, value)| Some((name.strip_prefix("user_")?, value)))
    }

    /// The entry as a value of `sasl.jaas.config`.
    pub fn to_text(&self) -> String {
        let options =
            self.options.iter().map(|(name, value)| format!(" {}={}", quoted(name), quoted(value.reveal())));
        format!("{} required{};", quoted(&self.class), options.collect::<String>())
    }

    /// The options with this prefix, without it. Their values must not be secret.
    pub fn prefixed<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (String, String)> + 'a {
        let options = self.options.iter();
        options.filter_map(move |(name, value)| {
            Some((name.strip_prefix(prefix)?.to_owned(), value.reveal().to_owned()))
        })
    }
}

/// The JAAS configuration of a SCRAM client.
pub fn scram_login(user: &str, password: &Secret) -> String {
    format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username={} password={};",
        quoted(user),
        quoted(password.reveal())
    )
}

fn quoted(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r");
    format!("\"{escaped}\"")
}

fn wrong(why: &str) -> JaasError {
    JaasError(why.to_owned())
}

/// Parses all login module entries.
pub fn parse(text: &str) -> Result<Vec<Entry>, JaasError> {
    let mut tokens = Tokens { rest: text.chars().peekable(), has_sections: false };
    let mut entries = Vec::new();
    while let Some(token) = tokens.next_token()? {
        entries.push(tokens.entry(token)?);
    }
    if entries.is_empty() { Err(wrong("is empty")) } else { Ok(entries) }
}

/// Parses a JAAS file into its sections. As in Java, `${NAME}` in a value stands for a system `property`.
pub fn parse_file(
    text: &str,
    property: impl Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, Vec<Entry>>, JaasError> {
    let mut tokens = Tokens { rest: text.chars().peekable(), has_sections: true };
    let mut sections = BTreeMap::new();
    while let Some(token) = tokens.next_token()? {
        let (Token::Word(name), Some(Token::Open)) = (token, tokens.next_token()?) else {
            return Err(wrong("has text outside of a section such as 'KafkaServer { … };'"));
        };
        let unended = || wrong("has a section that does not end with '};'");
        let mut entries = Vec::new();
        loop {
            match tokens.next_token()?.ok_or_else(unended)? {
                Token::Close => break,
                first => entries.push(tokens.entry(first)?),
            }
        }
        if tokens.next_token()? != Some(Token::End) {
            return Err(unended());
        }
        for (_, value) in entries.iter_mut().flat_map(|entry| &mut entry.options) {
            *value = Secret::new(expand(value.reveal(), &property)?);
        }
        if sections.insert(name, entries).is_some() {
            return Err(wrong("has two sections of the same name"));
        }
    }
    Ok(sections)
}

fn expand(value: &str, property: impl Fn(&str) -> Option<String>) -> Result<String, JaasError> {
    let mut expanded = String::new();
    let mut rest = value;
    while let Some((before, (name, after))) =
        rest.split_once("${").and_then(|(before, open)| Some((before, open.split_once('}')?)))
    {
        let value = property(name).ok_or_else(|| wrong("has a ${NAME} that no -DNAME=VALUE defines"))?;
        expanded.extend([before, &value]);
        rest = after;
    }
    Ok(expanded + rest)
}

fn is_control_flag(word: &str) -> bool {
    ["required", "requisite", "sufficient", "optional"].iter().any(|flag| flag.eq_ignore_ascii_case(word))
}

struct Tokens<'a> {
    rest: Peekable<Chars<'a>>,
    /// Whether braces are tokens.
    has_sections: bool,
}

impl Tokens<'_> {
    fn entry(&mut self, first: Token) -> Result<Entry, JaasError> {
        let Token::Word(class) = first else { return Err(wrong("does not begin with a login module")) };
        match self.next_token()? {
            Some(Token::Word(flag)) if is_control_flag(&flag) => {}
            _ => return Err(wrong("has no 'required' after its login module")),
        }
        let mut options = Vec::new();
        loop {
            let name = match self.next_token()? {
                Some(Token::Word(name)) => name,
                Some(Token::End) => return Ok(Entry { module: Module::of_class(&class), class, options }),
                Some(Token::Equals) => return Err(wrong("has an equals sign without a name before it")),
                Some(Token::Open | Token::Close) | None => {
                    return Err(wrong("has a login module that does not end with a semicolon"));
                }
            };
            match (self.next_token()?, self.next_token()?) {
                (Some(Token::Equals), Some(Token::Word(value))) => options.push((name, Secret::new(value))),
                // The token is not quoted in the error, because it may be a password.
                _ => return Err(wrong("has an option that is not NAME=\"VALUE\"")),
            }
        }
    }

    fn next_token(&mut self) -> Result<Option<Token>, JaasError> {
        loop {
            let Some(first) = self.rest.next() else { return Ok(None) };
            return Ok(Some(match first {
                '\0'..=' ' => continue,
                '/' => {
                    self.skip_comment()?;
                    continue;
                }
                '=' => Token::Equals,
                ';' => Token::End,
                '{' if self.has_sections => Token::Open,
                '}' if self.has_sections => Token::Close,
                '"' | '\'' => Token::Word(self.quoted(first)?),
                first => {
                    let mut word = String::from(first);
                    let has_sections = self.has_sections;
                    let ends = |c: &char| {
                        matches!(c, '\0'..=' ' | '/' | '=' | ';' | '"' | '\'')
                            || (has_sections && matches!(c, '{' | '}'))
                    };
                    while let Some(next) = self.rest.next_if(|c| !ends(c)) {
                        word.push(next);
                    }
                    Token::Word(word)
                }
            }));
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let unended = || JaasError("has an unterminated quoted string".to_owned());
        let mut text = String::new();
        loop {
            match self.rest.next().filter(|c| !matches!(c, '\n' | '\r')).ok_or_else(unended)? {
                c if c == quote => return Ok(text),
                '\\' => {
                    let escaped = self.rest.next().ok_or_else(unended)?;
                    text.push(self.escape(escaped));
                }
                c => text.push(c),
            }
        }
    }

    /// C's escapes: a letter, or up to three octal digits.
    fn escape(&mut self, escaped: char) -> char {
        match escaped {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '0'..='7' => {
                let mut code = escaped as u32 - '0' as u32;
                // Three digits only below 256.
                let digits = if escaped <= '3' { 2 } else { 1 };
                for _ in 0..digits {
                    let Some(digit) = self.rest.next_if(|c| matches!(c, '0'..='7')) else { break };
                    code = code * 8 + (digit as u32 - '0' as u32);
                }
                char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)
            }
            other => other,
        }
    }

    /// `/* … */`; any other slash starts a comment to the end of the line.
    fn skip_comment(&mut self) -> Result<(), JaasError> {
        if self.rest.next_if_eq(&'*').is_none() {
            while self.rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            return Ok(());
        }
        let mut last = ' ';
        for c in self.rest.by_ref() {
            if (last, c) == ('*', '/') {
                return Ok(());
            }
            last = c;
        }
        Err(JaasError("has an unterminated comment".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

    fn one(text: &str) -> Entry {
        let mut entries = parse(text).unwrap();
        assert_eq!(entries.len(), 1);
        entries.remove(0)
    }

    #[test]
    fn the_line_of_a_broker_has_its_users_and_its_own_name() {
        let options = r#"username="broker" password='b"r' user_broker="b\"r" user_anna=annas"#;
        let entry = one(&format!("{PLAIN} required\n  {options};"));
        assert_eq!(entry.module, Module::Plain);
        assert_eq!(entry.option("username"), Some(&Secret::new("broker")));
        assert_eq!(entry.option("password"), Some(&Secret::new("b\"r")));
        let users: Vec<_> = entry.users().map(|(name, password)| (name, password.reveal())).collect();
        assert_eq!(users, [("broker", "b\"r"), ("anna", "annas")]);
        assert!(!format!("{entry:?}").contains("annas"));
    }

    #[test]
    fn modules_are_known_by_their_class_and_several_may_stand_in_a_line() {
        let line = "a.ScramLoginModule REQUIRED; b.OAuthBearerLoginModule optional x=\"1\" x=\"2\" ;\n\
            com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true; x.Y sufficient;";
        let entries = parse(line).unwrap();
        let modules: Vec<_> = entries.iter().map(|entry| entry.module.clone()).collect();
        let other = Module::Other("x.Y".to_owned());
        assert_eq!(modules, [Module::Scram, Module::OAuthBearer, Module::Kerberos, other]);
        assert_eq!(entries[1].option("x"), Some(&Secret::new("2")));
    }

    #[test]
    fn comments_and_escapes_are_javas() {
        let line = format!(
            "/* the one */ {PLAIN} required // of us\n user_a=\"\\101\\t\\\\\\x/=;\" user_b=b/c\n user_d='\u{e4}';"
        );
        let entry = one(&line);
        let users: Vec<_> = entry.users().map(|(name, password)| (name, password.reveal())).collect();
        assert_eq!(users, [("a", "A\t\\x/=;"), ("b", "b"), ("d", "\u{e4}")]);
    }

    #[test]
    fn a_generated_entry_round_trips() {
        let password = Secret::new("a\\t \"b\";\r\n /* \u{e4}");
        let entry = one(&scram_login("anna", &password));
        assert_eq!((&entry.module, entry.option("username")), (&Module::Scram, Some(&Secret::new("anna"))));
        assert_eq!(entry.option("password"), Some(&password));
    }

    #[test]
    fn a_file_has_sections_whose_values_may_name_system_properties() {
        let property = |name: &str| (name == "word").then(|| "s\"e".to_owned());
        let text = "// ours\nKafkaServer{a.PlainLoginModule required user_a=\"<${word}>\"; b.ScramLoginModule optional;};\n\
            inside.KafkaServer { };";
        let sections = parse_file(text, property).unwrap();
        let [plain, scram] = &sections["KafkaServer"][..] else { panic!("two entries") };
        assert_eq!((plain.option("user_a"), &scram.module), (Some(&Secret::new("<s\"e>")), &Module::Scram));
        assert_eq!(one(&plain.to_text()), *plain);
        assert_eq!(sections["inside.KafkaServer"], []);
        for (text, why) in [
            ("M required password=hunter2;", "outside"),
            ("A { M required password=hunter2 };", "semicolon"),
            ("A { M required password=hunter2; }", "'};'"),
            ("A { M required password=\"${hunter2}\"; };", "-DNAME"),
            ("A {}; A {};", "two sections"),
        ] {
            let message = parse_file(text, property).unwrap_err().to_string();
            assert!(message.contains(why) && !message.contains("hunter2"), "{text}: {message}");
        }
    }

    #[test]
    fn errors_do_not_quote_the_configuration() {
        for (line, why) in [
            ("", "is empty"),
            ("/* x", "comment"),
            ("= required;", "begin"),
            (PLAIN, "'required'"),
            ("M password=\"hunter2\";", "'required'"),
            ("M required password=\"hunter2\"", "semicolon"),
            ("M required password=\"hunter2", "unterminated quoted"),
            ("M required password \"hunter2\";", "NAME"),
            ("M required \"hunter2\";", "NAME"),
            ("M required =\"hunter2\";", "equals"),
            ("M required password=;", "NAME"),
        ] {
            let message = parse(line).unwrap_err().to_string();
            assert!(message.contains(why) && !message.contains("hunter2"), "{line}: {message}");
        }
    }
}

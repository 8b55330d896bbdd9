//! The properties that name a schema file, which messages mention in place of the flags that they stand for.

use super::side::Side;
use crate::format_properties::{FormatProperty, Setting};

#[derive(Clone)]
pub(super) struct FormatSource {
    pub(super) side: Side,
    pub(super) file: FormatProperty,
    /// The property that chooses the message, or else one beside which it belongs. `None` if a flag chooses.
    pub(super) message: Option<FormatProperty>,
}

/// The settings for the file and the message of a side.
pub(super) fn settings_of(side: Side) -> (Setting, Setting) {
    match side {
        Side::Key => (Setting::KeySchema, Setting::KeyMessage),
        Side::Value => (Setting::Schema, Setting::Message),
    }
}

impl FormatSource {
    /// Rewords a message about the flags.
    pub(super) fn reword(&self, text: &str) -> String {
        let (file_setting, message_setting) = settings_of(self.side);
        let text = replace_flag(text, self.side.schema_flag(), &self.file.key_of(file_setting));
        match &self.message {
            Some(message) => replace_flag(&text, self.side.message_flag(), &message.key_of(message_setting)),
            None => text,
        }
    }

    /// The property that `text`, a message about the flags, is about.
    pub(super) fn cause_of(&self, text: &str) -> &FormatProperty {
        self.message.as_ref().filter(|_| text.contains(self.side.message_flag())).unwrap_or(&self.file)
    }
}

/// `text` is about the flags. If a format has named the file instead, it is reworded, and ends with the property's place.
pub(super) fn worded_for(source: Option<&FormatSource>, text: String) -> String {
    let Some(source) = source else { return text };
    format!("{} ({})", source.reword(&text), source.cause_of(&text).place())
}

fn replace_flag(text: &str, flag: &str, key: &str) -> String {
    text.replace(&format!("'{flag} "), &format!("'{key}=")).replace(&format!("'{flag}'"), key)
}

//! Prepares a sink for the formats of the topics that it reads.

use klamm_cli_base::schemas::Side;

use super::sink::Sink;

impl Sink {
    /// Fails at a mistake in the format of one of the `topics`. That of any other topic is loaded for its first record.
    pub(crate) fn load_formats<'t>(
        &mut self,
        topics: impl IntoIterator<Item = &'t str>,
    ) -> anyhow::Result<()> {
        self.decoder.as_mut().map_or(Ok(()), |decoder| decoder.prepare(topics))
    }

    /// Selects the key as `topic` stores it. Fails if that topic can have no such key, and then selects the key's text.
    pub(crate) fn seek_key_in(&mut self, topic: &str) -> anyhow::Result<()> {
        let (Some(text), Some(decoder)) = (&self.key_text, &mut self.decoder) else { return Ok(()) };
        self.renderer.selection.key = Some(text.clone());
        self.key_json.clone_from(text);
        if let Some(sought) = decoder.sought_key(topic, text)? {
            self.renderer.selection.key = Some(sought.encoded);
            self.key_json = sought.json;
        }
        Ok(())
    }

    /// Whether a file decodes all keys or all values of `topic`, so that their bytes do not show what they match.
    pub(crate) fn has_file_for(&self, topic: &str) -> bool {
        let Some(decoder) = &self.decoder else { return false };
        Side::BOTH.into_iter().any(|side| decoder.has_file(topic, side))
    }
}

//! Opens and checks the inputs on the command line, so that a mistake is found before a topic is created or anything is sent.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use klamm_cli_base::exit::in_one_line;
use klamm_cli_base::output::Output;
use klamm_storage::disk::descriptor_budget;

use super::request::{Job, Request};
use crate::write::decompress::{IfCompressed, check_format, check_zeros};
use crate::write::encoding::{has_utf16_mark, reject_tar, reject_utf16};
use crate::write::parser::Syntax;
use crate::write::rotation;
use crate::write::signatures::Compressed;
use crate::write::source::{Source, with_order_hint};

/// The inputs may keep this fraction of the limit of open files.
const KEPT_DIVISOR: usize = 8;

/// An input that has been checked.
pub(super) enum CheckedInput {
    /// It stays the same file, even if it is rotated before its turn.
    Open(Box<Source>),
    /// A regular file that is opened again in its turn, because there are many.
    Closed(PathBuf),
}

impl CheckedInput {
    pub(super) fn is_pipe(&self) -> bool {
        matches!(self, Self::Open(source) if source.is_pipe)
    }

    pub(super) fn is_stream(&self) -> bool {
        matches!(self, Self::Open(source) if source.is_pipe || source.is_terminal)
    }

    /// Whether a program or a person may still write to it.
    pub(super) fn is_open_stream(&self) -> bool {
        self.is_stream() && matches!(self, Self::Open(source) if !source.is_closed())
    }

    /// A second reader, if it is a regular file.
    pub(super) fn reopen(&self) -> Option<Source> {
        match self {
            Self::Open(source) => source.reopen(),
            Self::Closed(path) => Source::open(path).ok(),
        }
    }

    pub(super) fn open(self) -> anyhow::Result<Source> {
        match self {
            Self::Open(source) => Ok(*source),
            Self::Closed(path) => Source::open(&path),
        }
    }
}

/// A shipper has none, since it finds its files itself. Opening a named pipe waits for its writer. A topic that is the name of a
/// file is probably a slip.
pub(super) fn check_all(request: &Request<'_>, output: &mut Output) -> anyhow::Result<Vec<CheckedInput>> {
    let Job::Feed { files, if_compressed } = request.job else { return Ok(Vec::new()) };
    let topic = request.options.topic.as_deref();
    let kept_max = descriptor_budget().limit / KEPT_DIVISOR;
    let stdin = files.is_empty().then(|| PathBuf::from("-"));
    let mut inputs = Vec::new();
    for path in files.iter().chain(&stdin) {
        let source = Source::open(path).map_err(|error| with_hint(error, topic, path))?;
        if let (Some(file), Some(_)) = (topic, &stdin)
            && file.contains('.')
            && Path::new(file).is_file()
            && !source.is_file(Path::new(file))
        {
            output.warn(format_args!(
                "{file} is taken as the topic, and standard input is read; to send that file, name a topic before it"
            ));
        }
        check_head(&source, &request.syntax, if_compressed)?;
        let is_kept = inputs.len() < kept_max || source.size.is_none();
        inputs.push(if is_kept {
            CheckedInput::Open(source.into())
        } else {
            CheckedInput::Closed(path.clone())
        });
    }
    if let Some([newer, older]) = files.windows(2).find(|pair| is_newer_rotation(&pair[0], &pair[1])) {
        output.warn(format_args!(
            "{} is sent before the older {}, because files are sent in the order of the arguments; to keep the order of \
             the lines, name the oldest first, as $(ls -rt FILE…) does",
            newer.display(),
            older.display()
        ));
    }
    Ok(inputs)
}

/// Whether both are files of one log, and `first` has the newer lines.
fn is_newer_rotation(first: &Path, second: &Path) -> bool {
    fn describe(path: &Path) -> Option<(&str, i64)> {
        let metadata = path.metadata().ok()?;
        Some((
            path.file_name()?.to_str()?,
            metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec()),
        ))
    }
    first.parent() == second.parent()
        && describe(first)
            .zip(describe(second))
            .is_some_and(|(first, second)| rotation::is_newer(first, second))
}

fn check_head(source: &Source, syntax: &Syntax, if_compressed: IfCompressed) -> anyhow::Result<()> {
    let head = source.peek().with_context(|| source.name.clone())?;
    let compression = Compressed::of(&head);
    if if_compressed == IfCompressed::Decompress {
        let checked = compression
            .map_or_else(|| check_zeros(&source.name, &head), |it| check_format(it, source.path()));
        checked.with_context(|| source.name.clone())?;
    }
    if syntax.expects_plain_lines {
        let decoded = compression.map(|format| source.peek_decoded(format));
        reject_tar(&source.name, decoded.as_ref().unwrap_or(&head), source.path(), compression)?;
    }
    let is_decoded = syntax.structure.is_some() && has_utf16_mark(&head);
    if syntax.splitter.reads_text() && !is_decoded { reject_utf16(&source.name, &head) } else { Ok(()) }
}

/// A missing `path` that does not look like one was probably meant as the record.
fn with_hint(error: anyhow::Error, topic: Option<&str>, path: &Path) -> anyhow::Error {
    let text = path.to_string_lossy();
    let is_like_a_value = text.starts_with('{') || !text.contains(['.', '/']);
    if is_like_a_value && !path.exists() && !topic.is_some_and(|topic| Path::new(topic).is_file()) {
        return anyhow!(
            "{}; the arguments after the topic are files, and values are read from standard input",
            in_one_line(&error)
        );
    }
    with_order_hint(error, topic)
}

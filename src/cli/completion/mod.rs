//! `klamm completions`. clap_complete generates the part of a script that knows commands and options. For the names of
//! topics, groups, clusters and settings, the script calls `klamm completions SHELL --line LINE` first.

mod line;
mod names;
mod tree;

use std::collections::BTreeSet;

use clap::Command;
use clap_complete::Shell;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_observe::acts;

use self::line::Line;
use self::names::{Kind, Question};

/// The first line of the generated function, in bash and zsh.
const FUNCTION: &str = "_klamm() {\n";

/// `log-dirs` takes either topics or a subcommand, but the generated function expects the subcommand after the topics.
const ZSH_LOG_DIRS: &str = "    [[ $CURRENT -gt 3 && \"$words[2,3]\" == 'log-dirs move' ]] && words[2]+=(topics) && (( CURRENT++ ))\n";

/// Print a shell completion script.
///
/// In bash, zsh and fish, the script also completes configuration keys and the names of topics, groups and named
/// clusters. It asks the cluster or reads the directory that the command line or the environment selects, for at most one second.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm completions bash > ~/.local/share/bash-completion/completions/klamm
  source <(klamm completions bash)
  klamm completions zsh > \"${fpath[1]}/_klamm\"
  klamm completions fish > ~/.config/fish/completions/klamm.fish")]
pub struct Args {
    /// Shell to generate the script for
    shell: Shell,

    /// For the scripts: print the names that complete this command line, which ends at the cursor. Exits with 4 if
    /// something other than a name is expected there
    #[arg(long, hide = true, allow_hyphen_values = true)]
    line: Option<String>,

    /// For the scripts: the text after the cursor
    #[arg(long, hide = true, allow_hyphen_values = true, default_value = "")]
    rest: String,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let Some(typed) = &args.line else {
        std::io::Write::write_all(output, &script(args.shell))?;
        return Ok(Exit::Done);
    };
    let line = Line::split(typed, &args.rest, |name| std::env::var(name).ok());
    let Some(question) = Question::of(&line) else { return Ok(Exit::Condition) };
    let mut names = question.candidates();
    // A name that looks like an option would be taken for one.
    names.retain(|name| {
        let is_like_option = name.starts_with('-') && question.option.is_empty();
        let has_control = name.contains(acts) || name.contains(['\t', '\n']);
        name.starts_with(&question.typed) && !has_control && !is_like_option
    });
    for name in &names {
        match args.shell {
            Shell::Bash => {
                line.quote_for_bash(&name[question.typed.len()..]).map_or(Ok(()), |end| output.line(end))?;
            }
            Shell::Zsh => output.line(format_args!("{}{name}", question.option))?,
            _ => output.line(name)?,
        }
    }
    Ok(if names.is_empty() && question.may_be_path { Exit::Condition } else { Exit::Done })
}

pub fn script(shell: Shell) -> Vec<u8> {
    let mut tree = tree::visible();
    let mut generated = Vec::new();
    clap_complete::generate(shell, &mut tree, "klamm", &mut generated);
    let generated = String::from_utf8_lossy(&generated);
    let calling = |function: &str, then: &str| {
        generated.replacen(
            FUNCTION,
            &format!("{function}\n{FUNCTION}    _klamm_names \"$@\" && return 0\n{then}"),
            1,
        )
    };
    let script = match shell {
        // Without a reply, bash completes the path itself: it quotes it, and ends a directory with a slash.
        Shell::Bash => calling(include_str!("names.bash"), "").replace(r#"$(compgen -f "${cur}")"#, ""),
        // With two colons, zsh takes all later words for values of that argument, and offers no flag.
        Shell::Zsh => calling(include_str!("names.zsh"), ZSH_LOG_DIRS).replace("\n'*::", "\n'*:"),
        Shell::Fish => format!("{generated}\n{}{}", include_str!("names.fish"), fish_options(&tree)),
        _ => generated.into_owned(),
    };
    script.into_bytes()
}

/// For the value of an option, fish uses only the rules that name the option.
fn fish_options(tree: &Command) -> String {
    let mut rules = BTreeSet::new();
    let mut commands = vec![tree];
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands());
        for arg in command.get_arguments().filter(|arg| Kind::of(arg, "").is_some()) {
            let Some(long) = arg.get_long() else { continue };
            let short = arg.get_short().map(|short| format!(" -s {short}")).unwrap_or_default();
            rules.insert(format!(
                "complete -c klamm -n __fish_klamm_has_names{short} -l {long} -x -a '$__fish_klamm_names'\n"
            ));
        }
    }
    rules.into_iter().collect()
}

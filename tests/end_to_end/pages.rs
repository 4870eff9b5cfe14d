//! The `vaultaire` commands on every Markdown page of the repository: each exists with its flags,
//! and none uses a hidden alias. `tests/tidy` checks the links.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::console::{CommandResult, run, vaultaire};

#[test]
fn commands_on_the_pages_exist_under_their_current_names() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests lie in a folder");
    let mut help = Help::default();
    let mut findings = Vec::new();
    let mut tried = 0;

    for path in pages(root) {
        let text = std::fs::read_to_string(&path).expect("a page is text");
        let page = Page::parse(&text);
        let mut report = |line: &str, problem: &str| {
            findings.push(format!("{}: `{line}`: {problem}", path.display()));
        };

        for line in &page.shell_lines {
            for arguments in invocations(line) {
                tried += 1;
                let ended = help.of(&arguments);
                if ended.code != 0 {
                    report(line, &ended.stderr);
                } else if let Some(problem) = help.hidden_name(&arguments) {
                    report(line, &problem);
                }
            }
        }

        // Prose abbreviates commands and uses placeholders, so only its names are checked.
        for span in &page.code_spans {
            for arguments in invocations(span) {
                if let Some(problem) = help.hidden_name(&arguments) {
                    report(span, &problem);
                }
            }
        }
    }

    assert!(tried > 100, "only {tried} commands were found");
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}

#[test]
fn commands_are_found_in_lists_and_behind_other_programs() {
    let text = r"
1. Run `vaultaire info`:

   ```sh
   sudo -u vaultaire vaultaire cluster init \
     --config 'my node.toml'    # not vaultaire gc pause
   eu$ A=1 vaultaire remote token us 2> log | kubectl exec pod -- /vaultaire status
   systemctl restart vaultaire
   ```
";
    let page = Page::parse(text);
    let found: Vec<Vec<String>> =
        page.shell_lines.iter().flat_map(|line| invocations(line)).collect();

    let wanted = [
        vec!["cluster", "init", "--config", "my node.toml"],
        vec!["remote", "token", "us"],
        vec!["status"],
    ];
    assert_eq!(found, wanted);
    assert_eq!(page.code_spans, ["vaultaire info"]);
}

#[test]
fn hidden_aliases_are_recognised() {
    let mut help = Help::default();
    let mut is_hidden = |line: &str| help.hidden_name(&invocations(line)[0]).is_some();

    assert!(is_hidden("vaultaire key list"));
    assert!(is_hidden("vaultaire catalog take-back s3://photos/"));
    assert!(is_hidden("vaultaire cluster reconcile --let-go 1"));
    assert!(!is_hidden("vaultaire cluster reconcile --discard 1"));
}

/// All Markdown files below a folder, except in build output and in the folders of tools.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();

    for entry in std::fs::read_dir(folder).expect("a folder of the repository") {
        let entry = entry.expect("an entry of the folder");
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();

        let is_hidden = name.starts_with('.') && name != ".github";
        if is_hidden || name == "target" || name == "node_modules" {
            continue;
        }

        if entry.file_type().expect("the type of an entry").is_dir() {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }

    found.sort();
    found
}

/// The parts of a page that can hold commands.
#[derive(Default)]
struct Page {
    /// The lines of all shell blocks, with continued lines joined.
    shell_lines: Vec<String>,
    /// The text between backticks outside blocks.
    code_spans: Vec<String>,
}

impl Page {
    fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let mut language = None;

        for line in text.replace("\\\n", " ").lines().map(str::trim) {
            match (line.strip_prefix("```"), language) {
                (Some(opened), None) => language = Some(opened),
                (Some(_), Some(_)) => language = None,
                (None, Some("sh" | "bash" | "console")) => page.shell_lines.push(line.to_owned()),
                (None, Some(_)) => {}
                (None, None) => {
                    let spans = line.split('`').skip(1).step_by(2);
                    page.code_spans.extend(spans.map(str::to_owned));
                }
            }
        }

        page
    }
}

/// The arguments of each `vaultaire` command in a shell line.
fn invocations(line: &str) -> Vec<Vec<String>> {
    let commands = simple_commands(&line.replace(" 2>", " >"));
    commands.iter().filter_map(|words| arguments(words)).map(<[String]>::to_vec).collect()
}

/// Splits a line at the shell's operators, and each part into words. The brackets around optional
/// arguments are dropped.
fn simple_commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;

    for character in line.chars() {
        match (quote, character) {
            (Some(open), _) if character == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => break,
            (None, '[' | ']') => {}
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '|' | ';' | '&' | '<' | '>' | '(' | ')') => {
                words.extend(word.take());
                commands.push(std::mem::take(&mut words));
            }
            _ => word.get_or_insert_default().push(character),
        }
    }

    words.extend(word);
    commands.push(words);
    commands
}

/// The words after the program, if the command runs `vaultaire`.
fn arguments(words: &[String]) -> Option<&[String]> {
    // The path of the program in the image, after `kubectl exec` or `docker exec`.
    if let Some(position) = words.iter().position(|word| word == "/vaultaire") {
        return words.get(position + 1..);
    }

    let (first, rest) = words.split_first()?;
    let is_prompt_or_variable = first.ends_with('$') || first.contains('=');
    match first.as_str() {
        "sudo" | "env" => arguments(rest),
        "-u" => arguments(rest.get(1..)?),
        _ if is_prompt_or_variable => arguments(rest),
        program if program.rsplit('/').next() == Some("vaultaire") => Some(rest),
        _ => None,
    }
}

/// The program's answers to `--help`. Pages repeat commands, so each is run only once.
#[derive(Default)]
struct Help {
    answers: BTreeMap<Vec<String>, CommandResult>,
}

impl Help {
    /// With `--help`, a command only prints its usage, if the arguments before it are valid.
    fn of(&mut self, arguments: &[String]) -> &CommandResult {
        self.answers.entry(arguments.to_vec()).or_insert_with(|| {
            let mut command = vaultaire(&[]);
            command.args(arguments).arg("--help");
            run(command)
        })
    }

    /// Describes the first command or flag that the program accepts, but its help does not list.
    fn hidden_name(&mut self, arguments: &[String]) -> Option<String> {
        let help = self.of(arguments).stdout.clone();
        let usage = help.lines().find_map(|line| line.strip_prefix("Usage: "))?;

        // The usage has the current names, also if an alias was typed.
        let names =
            usage.split(' ').skip(1).take_while(|word| word.starts_with(char::is_lowercase));
        let mut parent = Vec::new();
        for name in names.map(str::to_owned) {
            if !arguments.contains(&name) {
                return Some(format!("this is an alias of `{name}`"));
            }
            if !lists(&self.of(&parent).stdout, &name) {
                return Some(format!("`{name}` is a hidden command"));
            }
            parent.push(name);
        }

        let flags = arguments.iter().filter(|word| word.starts_with("--"));
        let mut flags = flags.filter_map(|flag| flag.split('=').next());
        flags.find(|flag| !lists(&help, flag)).map(|flag| format!("`{flag}` is a hidden flag"))
    }
}

/// Whether an entry of this help is for the command or flag. A short flag may come first.
fn lists(help: &str, name: &str) -> bool {
    help.lines().any(|line| {
        let mut words = line.split_whitespace().filter(|word| !word.ends_with(','));
        words.next().and_then(|word| word.split('[').next()) == Some(name)
    })
}

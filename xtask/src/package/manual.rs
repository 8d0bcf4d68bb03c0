//! Turns the help of a program and its commands into one manual page.

use std::fmt::Write as _;

use xtask::process::help::Topic;

/// The page in roff. The first topic is that of the program itself.
pub(super) fn page(program: &str, version: &str, topics: &[Topic]) -> String {
    let (own, commands) = topics.split_first().expect("a program has its own help");
    let (summary, rest) = own.text.split_once('\n').unwrap_or((&own.text, ""));
    let mut page = format!(
        ".TH {} 1 \"\" \"Kvorum {version}\"\n.SH NAME\n{program} \\- {}\n.SH DESCRIPTION\n{}\
         .SH COMMANDS\nA command also takes the options of its parents.\n",
        program.to_uppercase(),
        escaped(summary),
        verbatim(rest),
    );
    for Topic { path, text } in commands {
        let _ = write!(page, ".SS {program} {}\n{}", escaped(&path.join(" ")), verbatim(text));
    }
    page
}

fn verbatim(text: &str) -> String {
    // `\&` keeps a leading dot or apostrophe from starting a request.
    let lines: String = escaped(text.trim()).lines().flat_map(|line| ["\\&", line, "\n"]).collect();
    format!(".nf\n{lines}.fi\n")
}

/// Keeps the characters that roff would typeset, so that examples can be pasted into a shell.
fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '\\' => escaped += "\\e",
            '-' => escaped += "\\-",
            '\'' => escaped += "\\(aq",
            '`' => escaped += "\\(ga",
            '~' => escaped += "\\(ti",
            '^' => escaped += "\\(ha",
            _ => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_a_section_with_its_examples_unchanged() {
        let topics = [
            Topic { path: Vec::new(), text: "Sweep keys\n\nUsage: kvsweep".into() },
            Topic { path: vec!["all".into()], text: ".hidden -k '\\t'".into() },
        ];
        let page = page("kvsweep", "1.0", &topics);
        assert!(page.contains(".SH NAME\nkvsweep \\- Sweep keys\n"), "{page}");
        assert!(
            page.ends_with(".SS kvsweep all\n.nf\n\\&.hidden \\-k \\(aq\\et\\(aq\n.fi\n"),
            "{page}"
        );
    }
}

//! Every relative link in the manual has a target.

use std::collections::BTreeSet;
use std::path::Path;

use crate::files::{self, Finding, assert_clean};

#[test]
fn links_lead_somewhere() {
    let mut findings = Vec::new();

    for page in files::sources().iter().filter(|source| source.has_extension("md")) {
        let path = files::root().join(&page.path);

        for (number, line) in (1..).zip(page.text.lines()) {
            for link in relative_links(line).filter(|link| !has_target(&path, link)) {
                findings.push(Finding::new(&page.path, number, format!("{link} does not exist")));
            }
        }
    }

    assert_clean(&findings);
}

fn relative_links(line: &str) -> impl Iterator<Item = &str> {
    let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.contains("://"))
}

fn has_target(page: &Path, link: &str) -> bool {
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };

    if heading.is_empty() {
        return target.exists();
    }
    std::fs::read_to_string(target).is_ok_and(|text| anchors(&text).contains(heading))
}

fn anchor(heading: &str) -> String {
    let plain = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = plain.chars().filter(|one| one.is_alphanumeric() || " -_".contains(*one));
    kept.map(|one| if one == ' ' { '-' } else { one }).collect()
}

fn anchors(page: &str) -> BTreeSet<String> {
    page.lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

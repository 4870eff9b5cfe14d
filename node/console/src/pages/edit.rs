//! Editing a text that somebody else may edit too. What was typed is never lost, whatever is wrong with it.

use axum::http::StatusCode;
use maud::{Markup, html};
use ring::digest;

use crate::html::frame;
use crate::html::parts::{editor, form, hidden, prose};
use crate::problem::{Outcome, Problem};
use crate::visit::Visit;

/// The fields of a form. `stored` is what the cluster has now.
pub fn fields(label: &str, stored: &str, draft: &str) -> Markup {
    html! { (hidden("seen", &fingerprint(stored))) (editor(label, "text", draft)) }
}

/// The text that was sent, if the stored one is still the one that its author saw.
pub fn draft(visit: &Visit<'_>, stored: &str) -> Outcome<String> {
    match visit.field("seen") == fingerprint(stored) {
        true => Ok(visit.text("text")),
        false => Err(Problem::new(
            StatusCode::CONFLICT,
            "Somebody else has changed this meanwhile. Saving again replaces their text.",
        )),
    }
}

/// Shows a text that was not saved beside the stored one.
pub fn again(visit: &Visit<'_>, stored: &str, problem: &Problem) -> Outcome {
    let page = visit.page("Not saved", "", html! {
        h1 { "Not saved" }
        p.problem role="alert" { (prose(&problem.message)) }
        (form(&visit.target_with(&[("confirmed", "")]), "Save", html! {
            @for (name, value) in visit.form.iter().filter(|(name, _)| name != "seen" && name != "text") { (hidden(name, value)) }
            (fields("Your text", stored, &visit.text("text")))
        }))
        h2 { "In force" }
        @if stored.is_empty() { p { "Nothing." } } @else { pre { (stored) } }
    })?;
    Ok(frame::with_status(problem.status, page))
}

fn fingerprint(text: &str) -> String {
    hex::encode(&digest::digest(&digest::SHA256, text.as_bytes()).as_ref()[..16])
}

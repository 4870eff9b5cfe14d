//! The function and the arguments that a request names: `x-function=NAME,ARGUMENT,ARGUMENT`.  One parameter holds them
//! all, so every SDK signs their order, and one condition of a policy fixes them. A node of an earlier release finds no
//! such function, whereas it would ignore additional parameters and run a redaction without its arguments.

use percent_encoding::percent_decode_str;

use crate::call::Call;
use crate::error::Error;
use crate::error::code::Code;
use crate::operation::S3Operation;
use crate::query::Query;

pub const FUNCTION: &str = "x-function";

/// The older form: one parameter for each argument. SDKs sort repeated parameters before they sign.
const ARGUMENT: &str = "x-arg";

#[derive(Debug, PartialEq, Eq)]
pub struct FunctionRequest {
    pub name: String,
    pub arguments: Vec<String>,
}

/// Whether the response is the result of a function or an error, and never the object.
pub fn runs_function(call: &Call) -> bool {
    matches!(call.operation, S3Operation::GetObject | S3Operation::HeadObject)
        && call.query.has(FUNCTION)
}

impl FunctionRequest {
    pub fn parse(query: &Query) -> Result<Self, Error> {
        let mut fields = query.get(FUNCTION).unwrap_or_default().split(',');
        let name = fields.next().unwrap_or_default().to_owned();
        let listed: Vec<String> = fields.map(decode).collect::<Result<_, _>>()?;
        let separate: Vec<String> = separate_arguments(query).map(str::to_owned).collect();

        if !listed.is_empty() && !separate.is_empty() {
            return Err(Error::argument(
                ARGUMENT,
                "cannot be combined with arguments in x-function; use x-function=NAME,ARGUMENT,ARGUMENT",
            ));
        }

        // A program would see only the text before the NUL, and a policy all of it.
        let arguments = [listed, separate].concat();
        if arguments.iter().any(|argument| argument.contains('\0')) {
            return Err(Error::argument(FUNCTION, "An argument cannot contain a NUL character."));
        }
        Ok(Self { name, arguments })
    }

    /// The value of `vaultaire:Function`. All spellings of a call have the same value, and no other
    /// call has it.
    pub fn policy_value(&self) -> String {
        let mut value = self.name.clone();
        for argument in &self.arguments {
            value.push(',');
            value.push_str(&argument.replace('%', "%25").replace(',', "%2C"));
        }
        value
    }
}

/// Names the likely cause if the signature of a request with several `x-arg` does not match.
pub fn signature_advice(query: &Query) -> Option<Error> {
    let is_unsorted = query.has(FUNCTION) && !separate_arguments(query).is_sorted();

    is_unsorted.then(|| {
        let message = format!(
            "{} SDKs sign repeated parameters in another order; replace x-arg with x-function=NAME,ARGUMENT,ARGUMENT.",
            Code::SignatureDoesNotMatch.message()
        );
        Error::with(Code::SignatureDoesNotMatch, message)
    })
}

fn separate_arguments(query: &Query) -> impl Iterator<Item = &str> {
    query.iter().filter(|(name, _)| *name == ARGUMENT).map(|(_, value)| value)
}

fn decode(field: &str) -> Result<String, Error> {
    let decoded = percent_decode_str(field).decode_utf8();
    decoded.map(String::from).map_err(|_| {
        Error::argument(FUNCTION, "An argument is not UTF-8; write a percent sign in it as %25.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::function_request::FunctionRequest;

    fn parse(query: &str) -> Result<FunctionRequest, Error> {
        FunctionRequest::parse(&Query::parse(query).unwrap())
    }

    #[test]
    fn each_call_has_one_policy_value() {
        for (query, arguments, value) in [
            ("x-function=f", &[][..], "f"),
            ("x-function=f,", &[""], "f,"),
            ("x-function=f,640,480", &["640", "480"], "f,640,480"),
            ("x-function=f%2C640%2C%253480", &["640", "480"], "f,640,480"),
            ("x-arg=640&x-function=f&x-arg=480", &["640", "480"], "f,640,480"),
            ("x-function=f,a%252cb", &["a,b"], "f,a%2Cb"),
            ("x-function=f&x-arg=a,b", &["a,b"], "f,a%2Cb"),
            ("x-function=f&x-arg=a%252Cb", &["a%2Cb"], "f,a%252Cb"),
            ("x-function=f,50%25", &["50%"], "f,50%25"),
        ] {
            let request = parse(query).unwrap();
            assert_eq!(request.arguments, arguments, "{query}");
            assert_eq!(request.policy_value(), value, "{query}");
        }
    }

    #[test]
    fn ambiguous_arguments_are_refused() {
        for query in ["x-function=f,a&x-arg=b", "x-function=f&x-arg=a%00b", "x-function=f,%25FF"] {
            assert!(parse(query).unwrap_err().is(Code::InvalidArgument), "{query}");
        }
    }
}

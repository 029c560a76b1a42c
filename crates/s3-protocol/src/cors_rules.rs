//! Reads the CORS rules of S3.

use dfs_proto::v1::CorsRule;

use crate::xml::{DocumentError, Element};

/// The outermost element.
pub const CONFIGURATION: &str = "CORSConfiguration";

/// The rules of a document, of which there is at least one.
pub fn read(document: &Element) -> Result<Vec<CorsRule>, DocumentError> {
    let malformed = || {
        DocumentError::new(
            "MalformedXML",
            "the document must be a list of CORS rules, each with an AllowedOrigin and an AllowedMethod, and a number as MaxAgeSeconds",
        )
    };
    let rule = |element: &Element| {
        let all =
            |name: &str| element.all(name).map(|child| child.text.trim().to_owned()).collect::<Vec<_>>();
        let age = element.text_of("MaxAgeSeconds").map(|text| text.trim().parse::<u32>());
        let rule = CorsRule {
            id: element.text_of("ID").unwrap_or_default().to_owned(),
            origins: all("AllowedOrigin"),
            methods: all("AllowedMethod"),
            headers: all("AllowedHeader"),
            exposed: all("ExposeHeader"),
            max_age_s: age.transpose().map_err(|_| malformed())?,
        };
        if rule.origins.is_empty() || rule.methods.is_empty() { Err(malformed()) } else { Ok(rule) }
    };
    let rules: Vec<_> = document.all("CORSRule").map(rule).collect::<Result<_, _>>()?;
    if rules.is_empty() || document.name != CONFIGURATION { Err(malformed()) } else { Ok(rules) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<Vec<CorsRule>, &'static str> {
        read(&Element::read(text.as_bytes()).unwrap()).map_err(|error| error.code)
    }

    #[test]
    fn rules_are_read_as_boto3_sends_them() {
        let list = |rules: &str| format!("<CORSConfiguration>{rules}</CORSConfiguration>");
        let rule = "<CORSRule><AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod>\
                    <AllowedOrigin>*</AllowedOrigin><MaxAgeSeconds>5</MaxAgeSeconds></CORSRule>";
        let want = CorsRule {
            origins: vec!["*".to_owned()],
            methods: vec!["GET".to_owned(), "PUT".to_owned()],
            max_age_s: Some(5),
            ..Default::default()
        };
        assert_eq!(check(&list(rule)), Ok(vec![want]));
        for bad in [
            list(""),
            list("<CORSRule><AllowedMethod>GET</AllowedMethod></CORSRule>"),
            list(&rule.replace(">5<", ">soon<")),
            rule.to_owned(),
        ] {
            assert_eq!(check(&bad), Err("MalformedXML"), "{bad}");
        }
    }
}

//! Object lock: versions that nobody may delete yet. The rules are in the cluster (`metadata-server/core/src/rules/locks.rs`), and
//! this file only translates.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use dfs_client::v1::{FileInfo, Lock, LockMode, ObjectLock, Retention, SetLockRequest};
use dfs_client::{BucketOptions, DfsError, ErrorCode};
use dfs_types::limits::{MAX_LOCK_DAYS, MAX_LOCK_YEARS};
use http::{HeaderMap, HeaderValue, StatusCode};
use s3_protocol::Operation;

use super::error::S3Error;
use super::request::Request;
use super::xml::{Element, Writer};
use super::{refused, versions};
use crate::dates;
use crate::fault::Fault;

const MODE: &str = "x-amz-object-lock-mode";
const UNTIL: &str = "x-amz-object-lock-retain-until-date";
const HOLD: &str = "x-amz-object-lock-legal-hold";
const MODES: &[(&str, LockMode)] =
    &[("GOVERNANCE", LockMode::Governance), ("COMPLIANCE", LockMode::Compliance)];

fn mode_named(text: &str) -> Option<LockMode> {
    MODES.iter().find(|(name, _)| *name == text).map(|(_, mode)| *mode)
}

fn name_of(mode: LockMode) -> Option<&'static str> {
    MODES.iter().find(|(_, known)| *known == mode).map(|(name, _)| *name)
}

fn malformed(why: &str) -> S3Error {
    S3Error::new("MalformedXML", why)
}

/// Refuses headers about locks in requests that make no object. There they would lock nothing.
///
/// # Errors
/// `InvalidRequest`.
pub fn check(operation: Operation, headers: &HeaderMap) -> Result<(), S3Error> {
    let locks =
        matches!(operation, Operation::PutObject | Operation::CopyObject | Operation::CreateMultipartUpload);
    match [MODE, UNTIL, HOLD].into_iter().find(|name| headers.contains_key(*name)) {
        Some(name) if !locks => {
            let message = format!("the header {name} is only for requests that make an object");
            Err(S3Error::new("InvalidRequest", message))
        }
        _ => Ok(()),
    }
}

/// Whether the request asks to lift a retention. Whether its caller may do that is decided in the cluster.
pub fn bypasses(headers: &HeaderMap) -> bool {
    let header = headers.get("x-amz-bypass-governance-retention");
    header.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// The lock that the headers of a request want for the new object.
///
/// # Errors
/// `InvalidArgument`.
pub fn of_headers(headers: &HeaderMap) -> Result<Option<Lock>, S3Error> {
    let wrong =
        |name: &str| S3Error::new("InvalidArgument", format!("the header {name} cannot have this value"));
    let text =
        |name: &str| headers.get(name).map(|value| value.to_str().map_err(|_| wrong(name))).transpose();
    let legal_hold = match text(HOLD)? {
        None | Some("OFF") => false,
        Some("ON") => true,
        Some(_) => return Err(wrong(HOLD)),
    };
    let retention = match (text(MODE)?, text(UNTIL)?) {
        (None, None) => None,
        (Some(mode), Some(until)) => Some(Retention {
            mode: mode_named(mode).ok_or_else(|| wrong(MODE))?.into(),
            until_unix_ms: dates::read_iso(until).ok_or_else(|| wrong(UNTIL))?,
            until_cluster_ms: 0,
        }),
        _ => {
            let message = format!("a retention needs both headers, {MODE} and {UNTIL}");
            return Err(S3Error::new("InvalidArgument", message));
        }
    };
    let lock = Lock { retention, legal_hold };
    Ok(Some(lock).filter(|lock| *lock != Lock::default()))
}

/// The error of a call that failed. `code` is what S3 answers to this request if the bucket has no object lock.
pub fn error(fault: Fault, code: &'static str) -> S3Error {
    match fault {
        Fault::Cluster(error) => error_of_cluster(error, code),
        other => other.into(),
    }
}

/// The same for a call of the SDK.
pub fn error_of_cluster(error: DfsError, code: &'static str) -> S3Error {
    if error.code == ErrorCode::FailedPrecondition { S3Error::new(code, error.message) } else { error.into() }
}

/// Writes the lock of an object into the headers of an answer.
pub fn show(info: &FileInfo, answer: &mut HeaderMap) {
    let Some(lock) = info.lock else { return };
    if !info.legal_hold_hidden {
        answer.insert(HOLD, HeaderValue::from_static(status(lock.legal_hold)));
    }
    let Some(retention) = lock.retention else { return };
    let mode = name_of(retention.mode()).map(HeaderValue::from_static);
    let until = HeaderValue::from_str(&dates::iso(retention.until_unix_ms));
    if let (Some(mode), Ok(until)) = (mode, until) {
        answer.insert(MODE, mode);
        answer.insert(UNTIL, until);
    }
}

fn status(hold: bool) -> &'static str {
    if hold { "ON" } else { "OFF" }
}

/// GET ?object-lock.
pub async fn get_rule(request: &Request) -> Result<Response, S3Error> {
    let bucket = request.client().bucket(&request.address.bucket).await?;
    let rule = bucket.object_lock.ok_or_else(|| {
        S3Error::new("ObjectLockConfigurationNotFoundError", "the bucket has no object lock")
    })?;
    let mut document = Writer::new();
    document.open_answer("ObjectLockConfiguration");
    document.text("ObjectLockEnabled", "Enabled");
    if let Some(mode) = name_of(rule.mode()) {
        document.open("Rule");
        document.open("DefaultRetention");
        document.text("Mode", mode);
        match rule.years {
            0 => document.text("Days", &rule.days.to_string()),
            years => document.text("Years", &years.to_string()),
        }
        document.close("DefaultRetention");
        document.close("Rule");
    }
    document.close("ObjectLockConfiguration");
    Ok(document.into_response())
}

/// PUT ?object-lock.
pub async fn put_rule(request: &Request, body: Body) -> Result<Response, S3Error> {
    let object_lock = Some(read_rule(&request.document(body).await?)?);
    let options = BucketOptions { object_lock, ..Default::default() };
    let done = request.client().set_bucket(&request.address.bucket, options).await;
    done.map_err(|error| error_of_cluster(error, "InvalidBucketState"))?;
    Ok(StatusCode::OK.into_response())
}

fn read_rule(document: &Element) -> Result<ObjectLock, S3Error> {
    refused::check_elements(
        document,
        &["ObjectLockEnabled", "Rule", "DefaultRetention", "Mode", "Days", "Years"],
    )?;
    if document.text_of("ObjectLockEnabled").map(str::trim) != Some("Enabled") {
        return Err(malformed("ObjectLockEnabled must be Enabled"));
    }
    let Some(rule) = document.child("Rule") else { return Ok(ObjectLock::default()) };
    let rule =
        rule.child("DefaultRetention").ok_or_else(|| malformed("the Rule needs a DefaultRetention"))?;
    let text = |name| rule.text_of(name).map(str::trim);
    let mode = text("Mode").and_then(mode_named);
    let mode = mode.ok_or_else(|| malformed("the Mode must be GOVERNANCE or COMPLIANCE"))?.into();
    let (time, most, unit) = match (text("Days"), text("Years")) {
        (Some(days), None) => (days, MAX_LOCK_DAYS, "Days"),
        (None, Some(years)) => (years, MAX_LOCK_YEARS, "Years"),
        _ => return Err(malformed("a retention needs either Days or Years")),
    };
    let time: i64 = time.parse().map_err(|_| malformed("Days and Years must be numbers"))?;
    let Some(time) = u32::try_from(time).ok().filter(|time| (1..=most).contains(time)) else {
        return Err(S3Error::new("InvalidRetentionPeriod", format!("{unit} must be 1 to {most}")));
    };
    let (days, years) = if text("Days").is_some() { (time, 0) } else { (0, time) };
    Ok(ObjectLock { mode, days, years })
}

/// The lock of the object that a request names. An error if the bucket has no object lock.
async fn find(request: &Request) -> Result<Lock, S3Error> {
    let bucket = request.client().bucket(&request.address.bucket).await?;
    if bucket.object_lock.is_none() {
        return Err(S3Error::new("InvalidRequest", "the bucket has no object lock"));
    }
    Ok(request.info().await?.lock.unwrap_or_default())
}

/// GET ?retention.
pub async fn get_retention(request: &Request) -> Result<Response, S3Error> {
    let retention = find(request).await?.retention.unwrap_or_default();
    let mode = name_of(retention.mode())
        .ok_or_else(|| S3Error::new("NoSuchObjectLockConfiguration", "the object has no retention"))?;
    let mut document = Writer::new();
    document.open_answer("Retention");
    document.text("Mode", mode);
    document.text("RetainUntilDate", &dates::iso(retention.until_unix_ms));
    document.close("Retention");
    Ok(document.into_response())
}

/// PUT ?retention.
pub async fn put_retention(request: &Request, body: Body) -> Result<Response, S3Error> {
    let retention = Some(read_retention(&request.document(body).await?)?);
    let bypass_retention = bypasses(request.headers());
    set(request, SetLockRequest { retention, bypass_retention, ..Default::default() }).await
}

/// Reads a retention. An empty one ends the retention that the object has.
fn read_retention(document: &Element) -> Result<Retention, S3Error> {
    let text = |name| document.text_of(name).map(str::trim);
    // A request that only ends an event hold must not pass for an empty one.
    let known: &[&str] = match text("Mode") {
        Some(_) => &["Mode", "RetainUntilDate", "EventHold=OFF"],
        None => &["RetainUntilDate"],
    };
    refused::check_elements(document, known)?;
    match (document.name.as_str(), text("Mode"), text("RetainUntilDate")) {
        ("Retention", None, None) => Ok(Retention::default()),
        ("Retention", Some(mode), Some(until)) => Ok(Retention {
            mode: mode_named(mode)
                .ok_or_else(|| malformed("the Mode must be GOVERNANCE or COMPLIANCE"))?
                .into(),
            until_unix_ms: dates::read_iso(until)
                .ok_or_else(|| malformed("RetainUntilDate must be a time such as 2026-01-02T00:00:00Z"))?,
            until_cluster_ms: 0,
        }),
        _ => Err(malformed("a retention needs a Mode and a RetainUntilDate")),
    }
}

/// GET ?legal-hold.
pub async fn get_hold(request: &Request) -> Result<Response, S3Error> {
    let lock = find(request).await?;
    let mut document = Writer::new();
    document.open_answer("LegalHold");
    document.text("Status", status(lock.legal_hold));
    document.close("LegalHold");
    Ok(document.into_response())
}

/// PUT ?legal-hold.
pub async fn put_hold(request: &Request, body: Body) -> Result<Response, S3Error> {
    let document = request.document(body).await?;
    refused::check_elements(&document, &["Status"])?;
    let legal_hold = match (document.name.as_str(), document.text_of("Status").map(str::trim)) {
        ("LegalHold", Some("ON")) => true,
        ("LegalHold", Some("OFF")) => false,
        _ => return Err(malformed("the Status of a legal hold must be ON or OFF")),
    };
    drop(document);
    set(request, SetLockRequest { legal_hold: Some(legal_hold), ..Default::default() }).await
}

async fn set(request: &Request, wanted: SetLockRequest) -> Result<Response, S3Error> {
    let done = request.client().set_lock(request.file()?, wanted).await;
    done.map_err(|error| match error.code {
        ErrorCode::NotFound => versions::refusal(request, error),
        _ => error_of_cluster(error, "InvalidRequest"),
    })?;
    Ok(StatusCode::OK.into_response())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderName;

    fn document(text: &str) -> Element {
        Element::read(text.as_bytes()).unwrap()
    }

    #[test]
    fn a_rule_has_a_mode_and_one_time() {
        let check = |inside: &str| {
            let text = format!("<ObjectLockConfiguration>{inside}</ObjectLockConfiguration>");
            read_rule(&document(&text)).map_err(|error| error.code())
        };
        let rule = |inside: &str| {
            let (enabled, rule) =
                ("<ObjectLockEnabled>Enabled</ObjectLockEnabled>", "<Rule><DefaultRetention>");
            check(&format!("{enabled}{rule}{inside}</DefaultRetention></Rule>"))
        };
        assert_eq!(check("<ObjectLockEnabled>Enabled</ObjectLockEnabled>"), Ok(ObjectLock::default()));
        let year = ObjectLock { mode: LockMode::Compliance.into(), days: 0, years: 1 };
        assert_eq!(rule("<Mode>COMPLIANCE</Mode><Years>1</Years>"), Ok(year));
        for (inside, code) in [
            ("<Mode>governance</Mode><Days>1</Days>", "MalformedXML"),
            ("<Mode>GOVERNANCE</Mode>", "MalformedXML"),
            ("<Mode>GOVERNANCE</Mode><Days>1</Days><Years>1</Years>", "MalformedXML"),
            ("<Mode>GOVERNANCE</Mode><Days>0</Days>", "InvalidRetentionPeriod"),
            ("<Mode>GOVERNANCE</Mode><Years>-1</Years>", "InvalidRetentionPeriod"),
            ("<Mode>GOVERNANCE</Mode><Years>101</Years>", "InvalidRetentionPeriod"),
        ] {
            assert_eq!(rule(inside), Err(code), "{inside}");
        }
        assert_eq!(check("<ObjectLockEnabled>Disabled</ObjectLockEnabled>"), Err("MalformedXML"));
    }

    #[test]
    fn a_retention_has_a_mode_and_a_date() {
        let check = |text: &str| read_retention(&document(text)).map_err(|error| error.code());
        let wanted = Retention { mode: 1, until_unix_ms: 1_893_456_000_000, until_cluster_ms: 0 };
        let date = "<RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate>";
        let retention = |mode: &str| format!("<Retention><Mode>{mode}</Mode>{date}</Retention>");
        assert_eq!(check(&retention("GOVERNANCE")), Ok(wanted));
        assert_eq!(check("<Retention/>"), Ok(Retention::default()));
        for bad in [retention("abc"), format!("<Retention>{date}</Retention>"), "<LegalHold/>".to_owned()] {
            assert_eq!(check(&bad), Err("MalformedXML"), "{bad}");
        }
    }

    #[test]
    fn headers_lock_a_new_object_and_are_shown_again() {
        let given = |headers: &[(&'static str, &'static str)]| {
            let header = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
            headers.iter().map(header).collect::<HeaderMap>()
        };
        let whole = given(&[(MODE, "COMPLIANCE"), (UNTIL, "2030-01-01T00:00:00.000Z"), (HOLD, "ON")]);
        let info = FileInfo { lock: of_headers(&whole).unwrap(), ..Default::default() };
        let mut shown = HeaderMap::new();
        show(&info, &mut shown);
        assert_eq!(shown, whole);
        assert_eq!(of_headers(&given(&[(HOLD, "OFF")])), Ok(None));
        assert!(check(Operation::PutObject, &whole).is_ok() && check(Operation::UploadPart, &whole).is_err());
        for bad in
            [&[(HOLD, "on")][..], &[(MODE, "COMPLIANCE")], &[(MODE, "x"), (UNTIL, "2030-01-01T00:00:00Z")]]
        {
            assert_eq!(
                of_headers(&given(bad)).map_err(|error| error.code()),
                Err("InvalidArgument"),
                "{bad:?}"
            );
        }
    }
}

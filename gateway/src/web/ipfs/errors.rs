//! The error texts that readers get if content cannot be given out now. Errors of the cluster often name its servers, and somebody who
//! only knows a CID must not learn these names. The log has the whole error, under the request id that is in the answer.

use dfs_client::ErrorCode;
use http::StatusCode;
use server_kit::Problem;

/// The same problem in words that say nothing about the cluster.
pub fn for_strangers(problem: Problem) -> Problem {
    let (status, error) = (problem.status(), problem.error());
    let is_inside = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
    // Only this gateway answers 502, and 501 says what nobody can have here. Both are meant for everybody.
    if !is_inside || [StatusCode::BAD_GATEWAY, StatusCode::NOT_IMPLEMENTED].contains(&status) {
        return problem;
    }
    let detail = match error.code {
        ErrorCode::Overloaded => "too many want something from this gateway now: try again in a moment",
        ErrorCode::Timeout => "the content has not come in time: try again in a moment",
        ErrorCode::Integrity => "what was found is damaged, or is not what this CID stands for",
        _ => "the content cannot be had now: try again in a moment",
    };
    if matches!(error.code, ErrorCode::Internal | ErrorCode::Io | ErrorCode::Inconsistent) {
        tracing::warn!(code = %error.code, error = %error.message, "published content cannot be given out");
    } else {
        tracing::debug!(code = %error.code, error = %error.message, "published content cannot be given out");
    }
    Problem::new(error.code, detail).with_status(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_learns_the_names_of_servers() {
        for code in ErrorCode::ALL {
            let problem = for_strangers(Problem::new(*code, "m1.internal:8080 does not answer"));
            assert_eq!(problem.status().as_u16(), code.http_status());
            let names_server = problem.error().message.contains("m1");
            let is_inside = code.http_status() >= 500 && *code != ErrorCode::Unimplemented;
            assert_eq!(names_server, !is_inside && *code != ErrorCode::Overloaded, "{code}");
        }
        let own = Problem::new(ErrorCode::Unavailable, "nowhere").with_status(StatusCode::BAD_GATEWAY);
        assert_eq!(for_strangers(own).error().message, "nowhere");
    }
}

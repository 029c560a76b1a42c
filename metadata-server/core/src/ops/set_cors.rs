//! SetCors: replaces the CORS rules of a bucket.

use dfs_proto::v1;
use dfs_types::limits::{MAX_CORS_BYTES, MAX_CORS_RULES};
use prost::Message as _;

use super::ctx::{Ctx, OpResult};
use crate::authz::BucketChange;
use crate::rights::Operation;
use crate::rows::cors::Cors;
use crate::rules::buckets;
use crate::rules::forms::{self, Check, invalid};

const METHODS: &[&str] = &["GET", "PUT", "POST", "DELETE", "HEAD"];

pub(super) fn check(c: &v1::SetCors) -> Check {
    forms::bucket_name(&c.name)?;
    let bytes = c.encoded_len();
    if c.rules.len() > MAX_CORS_RULES || bytes > MAX_CORS_BYTES {
        let message =
            format!("a bucket has at most {MAX_CORS_RULES} CORS rules, of {MAX_CORS_BYTES} bytes together");
        return Err(invalid(message));
    }
    c.rules.iter().try_for_each(check_rule)
}

fn check_rule(rule: &v1::CorsRule) -> Check {
    if rule.origins.is_empty() || rule.methods.is_empty() {
        return Err(invalid("a CORS rule needs an origin and a method"));
    }
    if let Some(other) = rule.methods.iter().find(|method| !METHODS.contains(&method.as_str())) {
        return Err(invalid(format!("a CORS rule cannot have the method {other:?}")));
    }
    let mut patterns = rule.origins.iter().chain(&rule.headers);
    match patterns.find(|pattern| pattern.matches('*').count() > 1) {
        Some(pattern) => Err(invalid(format!("{pattern:?} has more than one *"))),
        None => Ok(()),
    }
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetCors) -> OpResult {
    ctx.require(Operation::SetCors)?;
    let (id, _) = buckets::to_change(ctx, &c.name, BucketChange::Cors)?;
    if !c.rules.is_empty() {
        ctx.put::<Cors>(&id, &v1::CorsRow { rules: c.rules.clone() });
    } else if ctx.get::<Cors>(&id)?.is_some() {
        ctx.delete::<Cors>(&id);
    }
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::rules::features::RELEASE_0_5;
    use crate::testing::{World, bucket, drop_bucket};

    fn rule(origin: &str, method: &str) -> v1::CorsRule {
        v1::CorsRule { origins: vec![origin.into()], methods: vec![method.into()], ..Default::default() }
    }

    fn set(rules: Vec<v1::CorsRule>) -> v1::SetCors {
        v1::SetCors { name: "photos".into(), rules }
    }

    #[test]
    fn rules_stay_until_they_are_replaced_or_the_bucket_goes() {
        let mut world = World::at_level(RELEASE_0_5);
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        world.ok(ann, bucket("photos", 3, 0));
        let rules = |world: &World| query::cors_by_name(&world.kv, "photos").unwrap();
        let (one, other) = (vec![rule("https://*.example.com", "GET")], vec![rule("*", "PUT")]);
        world.ok(ann, Kind::SetCors(set(one.clone())));
        world.fails(bob, Kind::SetCors(set(other.clone())), ErrorCode::BucketNotFound);
        assert_eq!(rules(&world), one);
        for _ in 0..2 {
            world.ok(ann, Kind::SetCors(set(Vec::new())));
            assert!(rules(&world).is_empty());
        }
        world.ok(ann, Kind::SetCors(set(other)));
        world.ok(ann, drop_bucket("photos"));
        world.ok(ann, bucket("photos", 3, 0));
        assert!(rules(&world).is_empty());
    }

    #[test]
    fn rules_are_those_that_s3_has() {
        assert!(check(&set(vec![rule("*", "GET"); MAX_CORS_RULES])).is_ok());
        let no_origin = v1::CorsRule { origins: Vec::new(), ..rule("*", "GET") };
        let long = rule(&"a".repeat(MAX_CORS_BYTES), "GET");
        for bad in [no_origin, rule("*", "PATCH"), rule("*.*.com", "GET"), long] {
            assert!(check(&set(vec![bad])).is_err());
        }
        assert!(check(&set(vec![rule("*", "GET"); MAX_CORS_RULES + 1])).is_err());
    }
}

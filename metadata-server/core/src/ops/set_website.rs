//! SetWebsite: replaces or removes the static website of a bucket.

use dfs_proto::v1;

use super::ctx::{Ctx, OpResult};
use crate::authz::BucketChange;
use crate::rights::Operation;
use crate::rows::websites::Websites;
use crate::rules::buckets;
use crate::rules::forms::{self, Check, invalid};

/// As in DNS.
const MAX_HOST_BYTES: usize = 253;

pub(super) fn check(c: &v1::SetWebsite) -> Check {
    forms::bucket_name(&c.name)?;
    let Some(website) = &c.website else { return Ok(()) };
    let has_documents = !website.index_document.is_empty() || !website.error_document.is_empty();
    let redirects = !website.redirect_host.is_empty() || !website.redirect_protocol.is_empty();
    match (has_documents, redirects) {
        (true, true) => Err(invalid("a website that redirects all requests has no index or error document")),
        (false, true) => check_redirect(website),
        (_, false) => check_documents(website),
    }
}

fn check_documents(website: &v1::Website) -> Check {
    if forms::key(&website.index_document).is_err() || website.index_document.contains('/') {
        return Err(invalid("a website needs an index document: a name without a slash, such as index.html"));
    }
    if !website.error_document.is_empty() && forms::key(&website.error_document).is_err() {
        return Err(invalid("the error document of a website must be a key, such as 404.html"));
    }
    Ok(())
}

fn check_redirect(website: &v1::Website) -> Check {
    if !["", "http", "https"].contains(&website.redirect_protocol.as_str()) {
        return Err(invalid("the protocol of a website's redirect must be http or https"));
    }
    let target = website.redirect_host.as_str();
    let (host, port) = target.split_once(':').unwrap_or((target, "1"));
    let is_host = (1..=MAX_HOST_BYTES).contains(&host.len())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    let is_port = port.parse::<u16>().is_ok_and(|number| number.to_string() == port);
    if !is_host || !is_port {
        return Err(invalid("a website redirects to HOST or HOST:PORT, without a scheme or a path"));
    }
    Ok(())
}

pub(super) fn apply(ctx: &mut Ctx<'_>, c: &v1::SetWebsite) -> OpResult {
    ctx.require(Operation::SetWebsite)?;
    let (id, _) = buckets::to_change(ctx, &c.name, BucketChange::Website)?;
    if c.website.is_some() {
        ctx.put::<Websites>(&id, &v1::WebsiteRow { website: c.website.clone() });
    } else if ctx.get::<Websites>(&id)?.is_some() {
        ctx.delete::<Websites>(&id);
    }
    Ok(v1::CommandResult::default())
}

#[cfg(test)]
mod tests {
    use dfs_proto::v1::command::Kind;
    use dfs_types::ErrorCode;

    use super::*;
    use crate::query;
    use crate::rules::features::{RELEASE_0_10, RELEASE_0_11};
    use crate::testing::{World, bucket, drop_bucket};

    fn website([index, error, host, protocol]: [&str; 4]) -> v1::Website {
        v1::Website {
            index_document: index.into(),
            error_document: error.into(),
            redirect_host: host.into(),
            redirect_protocol: protocol.into(),
        }
    }

    fn set(website: Option<v1::Website>) -> v1::SetWebsite {
        v1::SetWebsite { name: "blog".into(), website }
    }

    #[test]
    fn a_website_stays_until_it_is_removed_or_its_bucket_goes() {
        let mut world = World::at_level(RELEASE_0_11);
        let (ann, bob) = (world.user("ann"), world.user("bob"));
        world.ok(ann, bucket("blog", 3, 0));
        let served = |world: &World| query::served_website(&world.kv, "blog").unwrap();
        let site = Some(website(["index.html", "", "", ""]));
        world.ok(ann, Kind::SetWebsite(set(site.clone())));
        world.fails(bob, Kind::SetWebsite(set(None)), ErrorCode::BucketNotFound);
        assert_eq!(served(&world), site);
        for _ in 0..2 {
            world.ok(ann, Kind::SetWebsite(set(None)));
            assert_eq!(served(&world), None);
        }
        world.ok(ann, Kind::SetWebsite(set(site)));
        world.ok(ann, drop_bucket("blog"));
        assert!(crate::rows::first::<Websites>(&world.kv, &()).unwrap().is_none());
    }

    #[test]
    fn a_website_needs_level_11() {
        let mut world = World::at_level(RELEASE_0_10);
        let ann = world.user("ann");
        world.ok(ann, bucket("blog", 3, 0));
        let kind = Kind::SetWebsite(set(Some(website(["index.html", "", "", ""]))));
        assert_eq!(world.fails(ann, kind, ErrorCode::FailedPrecondition).reason(), "feature_level_too_low");
    }

    #[test]
    fn a_website_has_documents_or_a_redirect() {
        let long = "a".repeat(1025);
        for (parts, is_good) in [
            (["index.html", "errors/404.html", "", ""], true),
            (["", "", "www.example.com", ""], true),
            (["", "", "example.com:8443", "https"], true),
            (["", "", "", ""], false),
            (["", "404.html", "", ""], false),
            (["a/index.html", "", "", ""], false),
            ([long.as_str(), "", "", ""], false),
            (["index.html", long.as_str(), "", ""], false),
            (["index.html", "", "example.com", ""], false),
            (["", "", "", "https"], false),
            (["", "", "example.com", "javascript"], false),
            (["", "", "https://example.com", ""], false),
            (["", "", "example.com/blog", ""], false),
            (["", "", "example.com:+1", ""], false),
            (["", "", "example.com\r\nset-cookie", ""], false),
            (["", "", long.as_str(), ""], false),
        ] {
            assert_eq!(check(&set(Some(website(parts)))).is_ok(), is_good, "{parts:?}");
        }
    }
}

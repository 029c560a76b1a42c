//! Every operation of gRPC with a good message that names things of ann. So a caller is refused because of whose they are, and
//! not only because of a role. The messages are in the crate `test-requests`.

use anyhow::{Context as _, Result, ensure};
use dfs_client::v1::metadata_client::MetadataClient;
use dfs_proto::status::from_status;
use prost::Message as _;
use test_requests::{Need, Things, is_refusal, requests};
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Status};

use super::ask::Ask;
use super::world::{THINGS, Who, World};
use super::{Case, hold, side_by_side};

// The codes of gRPC. What somebody may not see does not exist for that caller.
const DENIED: &[u16] = &[5, 7];
const UNKNOWN: &[u16] = &[16];

/// The user `reader` gets all rights in each bucket. The role allows only some of them.
const SHARES: &[(&str, u32)] = &[("reader", 63)];

type Operation = fn(&Things) -> (Need, Ask);

macro_rules! operations {
    ($($name:ident, $function:ident, $request:ident, $response:ident;)*) => {
        const OPERATIONS: &[Operation] = &[$(|things| {
            let (need, request) = requests::$function(things);
            (need, Ask::grpc(concat!("Metadata/", stringify!($name)), &request.encode_to_vec()))
        },)*];
    };
}
dfs_proto::metadata_methods!(operations);

/// Who may do it beside ann and the administrator. None: ann may not do it either. Such operations name nothing of hers, and
/// `methods.rs` has them.
fn others_who_may(need: Need) -> Option<&'static [Who]> {
    Some(match need {
        Need::Anything => &[Who::Eve, Who::Reader, Who::Restricted],
        Need::Whole => &[Who::Eve, Who::Reader],
        Need::User => &[Who::Eve],
        Need::See | Need::Read | Need::List => &[Who::Reader, Who::Restricted],
        Need::History | Need::Share => &[Who::Reader],
        Need::Self_ | Need::OwnUpload | Need::Write | Need::Delete | Need::Manage => &[],
        Need::Admin | Need::Link => return None,
    })
}

/// Those who may not are refused. Then the others send the same request, except ann.
pub async fn by_others(world: &World<'_>) -> Result<()> {
    let shared = things(world, THINGS).await?;
    let (mut cases, mut allowed) = (Vec::new(), Vec::new());
    for operation in OPERATIONS {
        let (need, ask) = operation(&shared);
        let Some(may) = others_who_may(need) else { continue };
        let others = Who::ALL.into_iter().filter(|who| !matches!(who, Who::Ann | Who::Admin));
        let refused = others.filter(|who| !may.contains(who));
        let refused = refused.map(|who| (who, if who.is_known() { DENIED } else { UNKNOWN })).collect();
        cases.push(Case { row: 7, ask, refused, done: Vec::new() });
        allowed.extend(may.iter().map(|who| (*who, operation(&shared).1)));
    }
    hold(world, &cases).await?;
    side_by_side(allowed.iter().map(|(who, ask)| admitted(world, *who, ask))).await
}

/// Ann sends each of these requests. That must come after all refusals, because some of them start work in the background, which
/// would look like the effect of a refused request.
pub async fn by_owner(world: &World<'_>) -> Result<()> {
    let mut own = things(world, &world.name()).await?;
    for operation in OPERATIONS {
        let (need, ask) = operation(&own);
        if others_who_may(need).is_none() {
            continue;
        }
        admitted(world, Who::Ann, &ask).await?;
        // The number of her keys has a bound. The operation may have revoked this one already.
        let (_, revoke) = requests::revoke_api_key(&own);
        world.ask(Who::Ann, &Ask::grpc("Metadata/RevokeApiKey", &revoke.encode_to_vec())).await?;
        // It may also have removed what the next one needs.
        own = things(world, &world.name()).await?;
    }
    Ok(())
}

/// The caller must not be refused. Some of the messages ask for what cannot be done, such as finding a chunk that no file has.
async fn admitted(world: &World<'_>, who: Who, ask: &Ask) -> Result<()> {
    let answer = world.ask(who, ask).await?;
    let error = Status::from_header_map(&answer.headers).map(|status| from_status(&status));
    let is_refused =
        answer.code != 0 && error.is_none_or(|error| is_refusal(error.code) || error.is_retryable());
    ensure!(!is_refused, "{who:?} may do this, and gets {}: {ask}: {}", answer.code, answer.text);
    Ok(())
}

async fn things(world: &World<'_>, bucket: &str) -> Result<Things> {
    let client = |who: Who| {
        let (line, key) = world.caller(who);
        let bearer: AsciiMetadataValue = format!("Bearer {}", key.context("a key")?).parse()?;
        let show = move |mut request: Request<()>| {
            request.metadata_mut().insert("authorization", bearer.clone());
            Ok::<_, Status>(request)
        };
        anyhow::Ok(MetadataClient::with_interceptor(line.channel.clone(), show))
    };
    Ok(Things::make(&mut client(Who::Admin)?, &mut client(Who::Ann)?, bucket, SHARES).await?)
}

//! Set-up by joining. Its steps are in `joining/`.

use super::Scenario;
use crate::joining;

pub const JOIN: Scenario = Scenario {
    name: "join",
    about: "Three machines reach their first S3 put with the six commands of the manual. Bad tokens are refused and audited. \
            Certificates renew under a new CA and after 400 days without power. A cluster that was set up by hand opts in.",
    run: |context| joining::walk(context.seed),
};

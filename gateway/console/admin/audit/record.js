// An audit record in plain words, and as `dfsctl audit search --output json` prints it.
import { capitalized } from "../../lib/format.js";
import { detailPairs } from "./details.js";

/** Where the method's name says too little. No two are alike, because the picker maps them back. */
const OPERATIONS = new Map(
  Object.entries({
    AbortUpload: "Discard an upload",
    AppendPage: "Continue an upload",
    AssumeRole: "Get temporary S3 credentials",
    AttachIamPolicy: "Attach or detach a policy",
    BeginSession: "Begin a session",
    Call: "Call without a valid credential",
    ClusterStatus: "Look at the cluster's status",
    CommitUpload: "Upload a file",
    CompleteMultipart: "Upload a file in parts",
    Connect: "Failed connection",
    Copy: "Copy a file",
    CopyBatch: "Copy files",
    CreateApiKey: "Create an API key",
    CreateBucket: "Create a bucket",
    CreateGroup: "Create a group",
    CreateLink: "Create a share link",
    CreatePrincipal: "Create a user",
    CreateS3Key: "Create an S3 key",
    CreateS3KeyWithPolicy: "Create an S3 key with a policy",
    CreateUploadLink: "Create an upload link",
    Delete: "Delete a file",
    DeleteBucket: "Delete a bucket",
    RestoreBucket: "Restore a deleted bucket",
    PurgeBucket: "Purge a deleted bucket",
    DeleteIamPolicy: "Remove a policy",
    DrainNode: "Drain a chunk server",
    EndFolderLink: "End a folder's link",
    ExplainAccess: "Look at who has access",
    FindNames: "Search by name",
    FinishOidc: "Log in with single sign-on",
    ForbidStrangers: "Forbid or allow public access",
    GetIamPolicy: "Look at a policy",
    GetPrincipal: "Look at a user",
    ImportIam: "Import users, keys and policies",
    InitUpload: "Begin an upload",
    InviteUser: "Invite a user",
    List: "List a folder",
    ListIamPolicies: "List policies",
    ListPrincipals: "List users and groups",
    Login: "Log in",
    Logout: "Log out",
    MoveFolder: "Rename or move a large folder",
    OpenLink: "Open a link",
    OpenRead: "Read or download a file",
    PlanChunks: "Plan an upload",
    Publish: "Publish to IPFS",
    PurgeDeleted: "Delete a file in the trash for good",
    PutIamPolicy: "Create or change a policy",
    PutInline: "Save a small file",
    PutPart: "Upload a part of a file",
    ReadAudit: "Read the audit log",
    RemoveLink: "Remove a link",
    RemoveNode: "Remove a chunk server",
    RemovePrincipal: "Remove a user or group",
    Rename: "Rename or move a file",
    RenamePrefix: "Rename or move a folder",
    RenewSession: "Renew a session",
    ReplaceS3Key: "Replace an imported S3 key",
    Request: "Anonymous request",
    ResumeNode: "End a drain",
    RevokeApiKey: "Revoke a key or an invitation",
    SetAttributes: "Change a file's mode, owner or time",
    SetBalance: "Start, pause or resume rebalancing",
    SetBucket: "Change a bucket's settings",
    SetBucketAccess: "Change a bucket's policy or public access",
    SetBucketTags: "Change a bucket's tags",
    SetDefaultRedundancy: "Change the default redundancy",
    SetCors: "Change CORS rules",
    SetWebsite: "Change a website",
    SetFileAccess: "Change a file's ACL",
    SetLifecycle: "Change lifecycle rules",
    SetLink: "Change a link's label or expiry",
    SetLinkPolicy: "Change the rules for links",
    SetPublicAcls: "Allow or ignore public ACLs",
    SetLock: "Change a file's lock",
    SetMaintenance: "Begin or end a maintenance",
    SetAssignees: "Change the members of a group or the holders of a policy",
    SetManagedUser: "Change whether a user is managed",
    SetRights: "Change the rights of a user",
    SetMembership: "Change a group's members",
    SetNotifications: "Change notification rules",
    SetPassword: "Set a password",
    SetPrincipal: "Change a user's role or status",
    SetQuota: "Change a quota",
    SetTags: "Change a file's tags",
    SetWorker: "Pause or resume a worker",
    ShareBucket: "Change who has a bucket",
    ShareFolder: "Change who has a folder",
    Stat: "Look at a file's details",
    TrustNode: "Trust a chunk server again",
    UseLink: "Download through a link",
    VerifyAudit: "Verify the audit log",
    WhoAmI: "Check the login",
  }),
);

/** A record leaves out false and 0, so only the lack of a detail tells these apart. */
const SWITCHES = new Map([
  ["AttachIamPolicy", { detail: "Attached", on: "Attach a policy", off: "Detach a policy" }],
  ["SetMaintenance", { detail: "Lifetime", on: "Begin a maintenance", off: "End a maintenance" }],
  ["SetWorker", { detail: "Paused", on: "Pause a worker", off: "Resume a worker" }],
]);

const EVENTS = new Map(
  Object.entries({
    refused_logins: "Many failed logins",
    mass_delete: "Many files were deleted",
    mass_overwrite: "Many files were overwritten",
    unusual_reads: "Unusually many files were read",
    key_from_new_network: "A key was used from a new network",
    admin_key_recovered: "An administrator was made with the recovery kit",
    admin_key_refused: "A recovery of the administrator was refused",
    audit_changed: "An audit log was changed",
    audit_not_written: "Audit records could not be written",
  }),
);

/** The codes of crates/types/src/error.rs, by number. Numbers are never used again. @type {Record<number, string>} */
const RESULTS = {
  ...`ok invalid_argument invalid_name limit_exceeded unauthenticated permission_denied bucket_not_found not_found
    already_exists version_mismatch bucket_not_empty upload_not_found chunks_missing receipt_refused grant_refused
    manifest_mismatch not_enough_nodes no_space integrity unavailable timeout unknown_outcome request_too_old overloaded
    node_not_found node_conflict chunk_not_found failed_precondition unimplemented internal io principal_not_found
    inconsistent`.split(/\s+/),
  40: "quota_exceeded",
  180: "access_lists_off",
  300: "cursor_expired",
};

/** @param {string} operation */
export const operationName = (operation) =>
  OPERATIONS.get(operation) ?? operation.replace(/(?<=.)[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);

/** @param {string} code */
export const codeName = (code) => capitalized(code.replaceAll("_", " "));

/** @param {{event: string, operation: string, details: string}} record */
export function whatHappened({ event, operation, details }) {
  if (event) return EVENTS.get(event) ?? codeName(event);
  const [names, labels] = [SWITCHES.get(operation), detailPairs(details).map(([label]) => label)];
  if (!names || !labels.includes("Name")) return operationName(operation);
  return labels.includes(names.detail) ? names.on : names.off;
}

const octetsOf = (base64 = "") => [...atob(base64)].map((octet) => octet.charCodeAt(0));

/** @param {number[]} octets */
const hex = (octets) => octets.map((octet) => octet.toString(16).padStart(2, "0")).join("");

/** @param {number[]} octets */
const uuid = (octets) => hex(octets).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");

/** @param {number[]} octets */
function address(octets) {
  if (octets.length !== 16) return octets.join(".");
  return new URL(`http://[${hex(octets).replace(/.{4}(?!$)/g, "$&:")}]`).hostname.slice(1, -1);
}

/** @param {import("./read.js").Found} found */
export function flatRecord({ member, number, user, byLink, record }) {
  const [asked, unixMs, error] = [record?.asked, Number(record?.unixMs ?? 0), record?.error ?? 0];
  return {
    at: new Date(unixMs).toISOString().replace(/\.\d+Z/, "Z"),
    unix_ms: unixMs,
    log: member || "changes",
    number: Number(number),
    event: record?.event ?? "",
    user,
    by_link: byLink,
    credential_id: uuid(octetsOf(record?.credentialId || record?.principalId)),
    server: record?.nodeId ?? "",
    operation: asked?.operation ?? "",
    path: asked?.path ?? "",
    details: asked?.details ?? "",
    address: address(octetsOf(asked?.address)),
    request_id: asked?.requestId || hex(octetsOf(record?.requestId)),
    result: RESULTS[error] ?? `error_${error}`,
    count: Math.max(1, Number(record?.count ?? 0)),
    position: Number(record?.position ?? 0),
  };
}

/** @typedef {ReturnType<typeof flatRecord>} FlatRecord */

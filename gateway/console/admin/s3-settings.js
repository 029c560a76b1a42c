// The configuration files with which aws and rclone use a new S3 key.

/** @param {{accessKey: string, secretKey: string}} key @param {{s3Url: string, s3Region: string}} gateway */
export function clientSettings({ accessKey, secretKey }, { s3Url, s3Region }) {
  return {
    aws: {
      file: "~/.aws/config",
      lines: [
        "[profile dfs]",
        `endpoint_url = ${s3Url}`,
        `region = ${s3Region}`,
        `aws_access_key_id = ${accessKey}`,
        `aws_secret_access_key = ${secretKey}`,
      ],
      // Older versions ignore `endpoint_url`, and would call Amazon.
      command: `aws --profile dfs --endpoint-url ${s3Url} s3 ls`,
      caFlag: "--ca-bundle",
    },
    rclone: {
      file: "~/.config/rclone/rclone.conf",
      lines: [
        "[dfs]",
        "type = s3",
        "provider = Other",
        `endpoint = ${s3Url}`,
        `region = ${s3Region}`,
        `access_key_id = ${accessKey}`,
        `secret_access_key = ${secretKey}`,
        "list_url_encode = true",
      ],
      command: "rclone lsd dfs:",
      caFlag: "--ca-cert",
    },
  };
}

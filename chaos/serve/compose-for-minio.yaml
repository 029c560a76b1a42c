# A compose file as people write it for MinIO. The scenario serve-image changes the image and the command of `minio`, and nothing
# else. serve-mc-admin runs the script of `setup` without containers.
services:
  minio:
    image: minio/minio
    command: server /data --console-address :9001
    environment:
      MINIO_ROOT_USER: minioadmin
      MINIO_ROOT_PASSWORD: seven-ripe-quinces
    ports: ["9000:9000", "9001:9001"]
    volumes: ["minio-data:/data"]
    healthcheck:
      test: [CMD, mc, ready, local]
  setup:
    image: minio/mc
    depends_on: {minio: {condition: service_healthy}}
    environment:
      ROOT_PASSWORD: seven-ripe-quinces
      MC_UPDATE: "off"
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        until mc alias set local http://minio:9000 minioadmin "$$ROOT_PASSWORD"; do sleep 1; done
        mc ready local
        mc mb -p local/uploads
        mc mb --ignore-existing local/assets
        cat >app.json <<END
        {"Version": "2012-10-17", "Statement": [
          {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetBucketLocation"], "Resource": ["arn:aws:s3:::uploads"]},
          {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "Resource": ["arn:aws:s3:::uploads/*"]}]}
        END
        cat >reader.json <<END
        {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::*"]}]}
        END
        mc admin user add local Shop-App secret-of-the-app
        mc admin policy create local shop app.json
        mc admin policy attach local shop --user Shop-App
        mc admin user svcacct info local shop-reader ||
          mc admin user svcacct add local Shop-App --name reader --policy reader.json \
            --access-key shop-reader --secret-key secret-of-the-reader
        mc anonymous set download local/assets
volumes:
  minio-data:

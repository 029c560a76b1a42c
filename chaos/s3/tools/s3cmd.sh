# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
diff -r files copy

# Without content of its own, a file is copied from another one. After each copy s3cmd sets the access list.
cp files/film files/again
rm files/deep/er/empty
echo changed > 'files/new &+'
s3cmd sync --delete-removed ./files/ s3://letters/
s3cmd mv s3://letters/film 's3://letters/moved +'
s3cmd modify --add-header=Cache-Control:no-cache 's3://letters/moved +'
s3cmd get 's3://letters/moved +' moved
s3cmd get s3://letters/again again
cmp moved files/film
cmp again files/film
curl -sS --fail-with-body --cacert "$AWS_CA_BUNDLE" "$(s3cmd signurl 's3://letters/new &+' +100)" | cmp - 'files/new &+'

s3cmd rb --recursive --force s3://letters

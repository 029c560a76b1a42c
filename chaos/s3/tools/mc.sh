# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
diff -r files copy

mc cp dfs/music/film 'dfs/music/copied +'
mc mv 'dfs/music/copied +' 'dfs/music/moved ü'
mc cat 'dfs/music/moved ü' | cmp - files/film
mc pipe dfs/music/piped < files/film
mc cat dfs/music/piped | cmp - files/film

rm files/film
echo changed > 'files/new &+'
# This keeps the attributes of files, and removes the objects of deleted files.
mc mirror --preserve --overwrite --remove ./files dfs/music
rm -r copy
mc mirror dfs/music ./copy
diff -r files copy

mc cp --attr colour=red --tags team=blue 'files/new &+' dfs/music/open/note
mc stat --json dfs/music/open/note | grep -F '"X-Amz-Meta-Colour":"red"'
mc stat dfs/music
[ "$(mc find dfs/music --name 'note')" = dfs/music/open/note ]
[ "$(mc find dfs/music --metadata X-Amz-Meta-Colour=red)" = dfs/music/open/note ]
[ "$(mc find dfs/music --tags team=blue)" = dfs/music/open/note ]

mc ilm rule add --expire-days 30 --prefix tmp/ dfs/music
mc ilm rule add --noncurrent-expire-days 7 dfs/music
mc ilm rule ls dfs/music | grep -F tmp/
mc cp 'files/new &+' dfs/music/tmp/a
mc stat dfs/music/tmp/a | grep Expiration
mc ilm rule rm --all --force dfs/music

anonymous() { curl -s -o /dev/null -w '%{http_code}' --cacert "$AWS_CA_BUNDLE" "$AWS_ENDPOINT_URL/music/$1" "${@:2}"; }
mc anonymous set download dfs/music/open
mc anonymous set upload dfs/music/inbox
mc anonymous get dfs/music/open | grep download
[ "$(anonymous open/note) $(anonymous tmp/a) $(anonymous inbox/a -X PUT -d a) $(anonymous open/a -X PUT -d a)" = '200 403 200 403' ]
mc anonymous set none dfs/music/open
[ "$(anonymous open/note)" = 403 ]

mc rb --force dfs/music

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

mc rb --force dfs/music

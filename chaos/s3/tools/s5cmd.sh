# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
diff -r files copy

s5cmd cp --part-size 5 --concurrency 3 files/film 's3://logs/film +'
s5cmd cp 's3://logs/film +' s3://logs/copied
s5cmd mv 's3://logs/film +' 's3://logs/moved ü'
for name in copied 'moved ü'; do s5cmd cat "s3://logs/$name" | cmp - files/film; done

rm files/film
echo changed > 'files/new &+'
s5cmd rm s3://logs/copied 's3://logs/moved*'
s5cmd sync --delete ./files/ s3://logs/
rm -r copy
s5cmd cp 's3://logs/*' ./copy/
diff -r files copy

s5cmd rm 's3://logs/*'
s5cmd rb s3://logs

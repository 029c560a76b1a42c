# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md, in a mount namespace of its own.
trap 'umount --lazy mounted' EXIT
diff -r files mounted

# Files are changed in the middle, cut, moved with their folder, and deleted.
printf changed | tee >(dd of=mounted/film bs=1 seek=7000000 conv=notrunc status=none) |
  dd of=files/film bs=1 seek=7000000 conv=notrunc status=none
for folder in files mounted; do
  echo more >> $folder/deep/er/empty
  mv $folder/deep/er "$folder/moved +"
  truncate --size 5000 "$folder/100%25"
  ln -s film $folder/link
  chmod 600 $folder/film
  rm "$folder/ü b+c%.txt"
done
diff -r files mounted
[ "$(stat -c %a mounted/film)" = 600 ]

# Somebody else sees the same.
umount mounted
trap - EXIT
aws s3 cp s3://shared/film - | cmp - files/film

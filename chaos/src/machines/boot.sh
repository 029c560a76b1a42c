# shellcheck shell=bash
# The first process of a machine: boot.sh FOLDER NAME. It installs the unpacked package of FOLDER over a private view of this
# system, and ends with its standard input. The kernel then ends all other processes of the machine.
set -euo pipefail
folder=$1 name=$2
mount -t tmpfs -o mode=755 run /run
# libfaketime names its semaphores by process id, and all machines have the same ids.
mount -t tmpfs -o mode=1777 shm /dev/shm
mkdir -p /run/layers/{etc,usr,var}/{upper,work} "$folder/$name"/{state,mnt/disk1,"mnt/disk 2"}
for dir in etc usr var; do
  lower=/$dir
  if [ "$dir" = usr ]; then lower=$folder/package/usr:/usr; fi
  mount -t overlay -o "lowerdir=$lower,upperdir=/run/layers/$dir/upper,workdir=/run/layers/$dir/work" overlay "/$dir"
done
# Whatever this system has of a real installation is hidden. Data is on a real disk.
mkdir -p /etc/dfs /var/lib/dfs /run/home /run/bin
mount -t tmpfs -o mode=755 settings /etc/dfs
mount -t tmpfs -o mode=755 units /etc/systemd/system
mount --bind "$folder/$name/state" /var/lib/dfs
mount --bind "$folder/$name/mnt" /mnt
hostname "$name"
install -m 644 "$folder/hosts" /etc/hosts
install -m 755 "$folder/systemctl" /run/bin/
"$folder/package/DEBIAN/postinst" configure >&2
echo up
cat >/dev/null
exit 0

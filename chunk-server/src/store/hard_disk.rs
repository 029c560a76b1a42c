//! A disk in memory that counts what a hard disk would spend on its reads, for tests. It has no cache, and never fails.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::disk::{Disk, DiskFile, DiskSpace};

const SEEK_SECONDS: f64 = 0.010;
pub const BYTES_PER_SECOND: f64 = 150e6;

/// Every open is a seek, and so is every read that does not begin where the last one ended.
#[derive(Clone, Copy, Default, Debug)]
pub struct Cost {
    pub seeks: u64,
    pub reads: u64,
    pub bytes: u64,
}

impl Cost {
    pub fn seconds(&self) -> f64 {
        self.seeks as f64 * SEEK_SECONDS + self.bytes as f64 / BYTES_PER_SECOND
    }
}

type Content = Arc<Mutex<Vec<u8>>>;
type Hook = Arc<dyn Fn(&str) + Send + Sync>;

/// A handle; clones share the disk.
#[derive(Clone, Default)]
pub struct HardDisk {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Default)]
struct Inner {
    files: BTreeMap<String, Content>,
    /// The file and the offset at which the last read ended.
    head: Option<(String, u64)>,
    cost: Cost,
    around_open: Option<Hook>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HardDisk {
    /// What was spent since the last call.
    pub fn take_cost(&self) -> Cost {
        std::mem::take(&mut lock(&self.inner).cost)
    }

    /// As the request of another caller does.
    pub fn move_head(&self) {
        lock(&self.inner).head = None;
    }

    /// Calls `hook` twice in each open: before the name is looked up, and after. It may block, and use the disk.
    pub fn around_open(&self, hook: impl Fn(&str) + Send + Sync + 'static) {
        lock(&self.inner).around_open = Some(Arc::new(hook));
    }

    fn handle(&self, name: &str, content: Content) -> Arc<dyn DiskFile> {
        Arc::new(Handle { disk: self.clone(), name: name.to_owned(), content })
    }
}

impl Disk for HardDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(lock(&self.inner).files.keys().cloned().collect())
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let content = Content::default();
        assert!(lock(&self.inner).files.insert(name.to_owned(), content.clone()).is_none(), "{name}");
        Ok(self.handle(name, content))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let hook = lock(&self.inner).around_open.clone();
        hook.iter().for_each(|hook| hook(name));
        let content = {
            let mut inner = lock(&self.inner);
            inner.cost.seeks += 1;
            inner.head = None;
            inner.files.get(name).cloned()
        };
        hook.iter().for_each(|hook| hook(name));
        Ok(self.handle(name, content.ok_or(io::ErrorKind::NotFound)?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        lock(&self.inner).files.remove(name).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn space(&self) -> io::Result<DiskSpace> {
        Ok(DiskSpace { total: 1 << 44, available: 1 << 44, new_files: true, read_only: false })
    }
}

struct Handle {
    disk: HardDisk,
    name: String,
    content: Content,
}

impl DiskFile for Handle {
    fn length(&self) -> io::Result<u64> {
        Ok(lock(&self.content).len() as u64)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let content = lock(&self.content);
        let rest = content.get(offset as usize..).unwrap_or(&[]);
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest[..count]);
        let mut inner = lock(&self.disk.inner);
        let head = inner.head.replace((self.name.clone(), offset + count as u64));
        inner.cost.seeks += u64::from(head != Some((self.name.clone(), offset)));
        inner.cost.reads += 1;
        inner.cost.bytes += count as u64;
        Ok(count)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.allocate(offset, bytes.len() as u64)?;
        lock(&self.content)[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(bytes.len())
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        let mut content = lock(&self.content);
        let zeros = vec![0; ((offset + len) as usize).saturating_sub(content.len())];
        content.extend_from_slice(&zeros);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        lock(&self.content).resize(len as usize, 0);
        Ok(())
    }

    /// The space stays taken.
    fn punch(&self, offset: u64, len: u64) -> io::Result<()> {
        self.write_at(&vec![0; len as usize], offset).map(drop)
    }

    fn taken(&self) -> io::Result<u64> {
        self.length()
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

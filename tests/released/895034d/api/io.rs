//! Type-checks the items of `seawall::io`.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::checks::any;

#[rustfmt::skip]
pub fn check() {
    names!(seawall::io { Access, Allocated, Disk, File, Lock, RealDisk, sim });

    all_variants!(Access { Read {}, ReadWrite {} });
    bounds!(Access: Send, Sync, Unpin);
    implements!(Access: Clone, Copy, Eq, PartialEq, Debug);

    all_variants!(Allocated { Reserved {}, SizeOnly {} });
    bounds!(Allocated: Send, Sync, Unpin);
    implements!(Allocated: Clone, Copy, Eq, PartialEq, Debug);

    {
        #[derive(Debug)]
        struct Minimal;
        impl Disk for Minimal {
            fn create(&self, _: &str) -> std::io::Result<Arc<dyn File>> { any() }
            fn free_space(&self) -> std::io::Result<u64> { any() }
            fn list(&self) -> std::io::Result<Vec<String>> { any() }
            fn lock(&self, _: &str) -> std::io::Result<Box<dyn Lock>> { any() }
            fn open(&self, _: &str, _: Access) -> std::io::Result<Arc<dyn File>> {
                any()
            }
            fn open_dir(&self, _: &str) -> std::io::Result<Arc<dyn Disk>> { any() }
            fn path(&self) -> &Path { any() }
            fn remove(&self, _: &str) -> std::io::Result<()> { any() }
            fn rename(&self, _: &str, _: &str) -> std::io::Result<()> { any() }
            fn subdir(&self, _: &str) -> std::io::Result<Arc<dyn Disk>> { any() }
            fn sync(&self) -> std::io::Result<()> { any() }
        }
        #[derive(Debug)]
        struct Complete;
        impl Disk for Complete {
            fn create(&self, _: &str) -> std::io::Result<Arc<dyn File>> { any() }
            fn free_space(&self) -> std::io::Result<u64> { any() }
            fn list(&self) -> std::io::Result<Vec<String>> { any() }
            fn lock(&self, _: &str) -> std::io::Result<Box<dyn Lock>> { any() }
            fn open(&self, _: &str, _: Access) -> std::io::Result<Arc<dyn File>> {
                any()
            }
            fn open_dir(&self, _: &str) -> std::io::Result<Arc<dyn Disk>> { any() }
            fn path(&self) -> &Path { any() }
            fn path_of(&self, _: &str) -> PathBuf { any() }
            fn remove(&self, _: &str) -> std::io::Result<()> { any() }
            fn rename(&self, _: &str, _: &str) -> std::io::Result<()> { any() }
            fn subdir(&self, _: &str) -> std::io::Result<Arc<dyn Disk>> { any() }
            fn sync(&self) -> std::io::Result<()> { any() }
            fn sync_path(&self) -> std::io::Result<()> { any() }
        }
        let _ = (Minimal, Complete);
        let _: &dyn Disk = &Minimal;
    }
    calls!(Disk {
        fn create<X: Disk>(a: &X, b: &str) -> std::io::Result<Arc<dyn File>> {
            X::create(a, b)
        }
        fn free_space<X: Disk>(a: &X) -> std::io::Result<u64> { X::free_space(a) }
        fn list<X: Disk>(a: &X) -> std::io::Result<Vec<String>> { X::list(a) }
        fn lock<X: Disk>(a: &X, b: &str) -> std::io::Result<Box<dyn Lock>> { X::lock(a, b) }
        fn open<X: Disk>(a: &X, b: &str, c: Access) -> std::io::Result<Arc<dyn File>> {
            X::open(a, b, c)
        }
        fn open_dir<X: Disk>(a: &X, b: &str) -> std::io::Result<Arc<dyn Disk>> {
            X::open_dir(a, b)
        }
        fn path<X: Disk>(a: &X) -> &Path { X::path(a) }
        fn path_of<X: Disk>(a: &X, b: &str) -> PathBuf { X::path_of(a, b) }
        fn remove<X: Disk>(a: &X, b: &str) -> std::io::Result<()> { X::remove(a, b) }
        fn rename<X: Disk>(a: &X, b: &str, c: &str) -> std::io::Result<()> { X::rename(a, b, c) }
        fn subdir<X: Disk>(a: &X, b: &str) -> std::io::Result<Arc<dyn Disk>> {
            X::subdir(a, b)
        }
        fn sync<X: Disk>(a: &X) -> std::io::Result<()> { X::sync(a) }
        fn sync_path<X: Disk>(a: &X) -> std::io::Result<()> { X::sync_path(a) }
    });

    {
        #[derive(Debug)]
        struct Minimal;
        impl File for Minimal {
            fn allocate(&self, _: u64) -> std::io::Result<Allocated> { any() }
            fn as_std(&self) -> Option<&std::fs::File> { any() }
            fn len(&self) -> std::io::Result<u64> { any() }
            fn read_at(&self, _: &mut [u8], _: u64) -> std::io::Result<usize> { any() }
            fn set_len(&self, _: u64) -> std::io::Result<()> { any() }
            fn sync_all(&self) -> std::io::Result<()> { any() }
            fn sync_data(&self) -> std::io::Result<()> { any() }
            fn write_at(&self, _: &[u8], _: u64) -> std::io::Result<usize> { any() }
        }
        #[derive(Debug)]
        struct Complete;
        impl File for Complete {
            fn allocate(&self, _: u64) -> std::io::Result<Allocated> { any() }
            fn as_std(&self) -> Option<&std::fs::File> { any() }
            fn identity(&self) -> std::io::Result<Option<u64>> { any() }
            fn is_empty(&self) -> std::io::Result<bool> { any() }
            fn len(&self) -> std::io::Result<u64> { any() }
            fn read_at(&self, _: &mut [u8], _: u64) -> std::io::Result<usize> { any() }
            fn set_len(&self, _: u64) -> std::io::Result<()> { any() }
            fn sync_all(&self) -> std::io::Result<()> { any() }
            fn sync_data(&self) -> std::io::Result<()> { any() }
            fn write_at(&self, _: &[u8], _: u64) -> std::io::Result<usize> { any() }
            fn write_in_place(&self) -> std::io::Result<bool> { any() }
        }
        let _ = (Minimal, Complete);
        let _: &dyn File = &Minimal;
    }
    calls!(File {
        fn allocate<X: File>(a: &X, b: u64) -> std::io::Result<Allocated> { X::allocate(a, b) }
        fn as_std<X: File>(a: &X) -> Option<&std::fs::File> { X::as_std(a) }
        fn identity<X: File>(a: &X) -> std::io::Result<Option<u64>> { X::identity(a) }
        fn is_empty<X: File>(a: &X) -> std::io::Result<bool> { X::is_empty(a) }
        fn len<X: File>(a: &X) -> std::io::Result<u64> { X::len(a) }
        fn read_at<X: File>(a: &X, b: &mut [u8], c: u64) -> std::io::Result<usize> { X::read_at(a, b, c) }
        fn set_len<X: File>(a: &X, b: u64) -> std::io::Result<()> { X::set_len(a, b) }
        fn sync_all<X: File>(a: &X) -> std::io::Result<()> { X::sync_all(a) }
        fn sync_data<X: File>(a: &X) -> std::io::Result<()> { X::sync_data(a) }
        fn write_at<X: File>(a: &X, b: &[u8], c: u64) -> std::io::Result<usize> { X::write_at(a, b, c) }
        fn write_in_place<X: File>(a: &X) -> std::io::Result<bool> { X::write_in_place(a) }
    });

    {
        #[derive(Debug)]
        struct Minimal;
        impl Lock for Minimal {
            fn release(&mut self) -> std::io::Result<()> { any() }
        }
        let _ = Minimal;
        let _: &dyn Lock = &Minimal;
    }
    calls!(Lock {
        fn release<X: Lock>(a: &mut X) -> std::io::Result<()> { X::release(a) }
    });

    values!(RealDisk {
        open: fn(&Path) -> std::io::Result<RealDisk>,
        open_or_create: fn(&Path) -> std::io::Result<RealDisk>,
    });
    bounds!(RealDisk: Send, Sync, Unpin);
    implements!(RealDisk: Disk, Debug);
}

//! A file of any [`FileSystem`] behind the traits of `std::io`.

use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

use crate::fs::{File, FileSystem, OpenMode};

/// A file with a position, for code that takes [`Read`], [`Write`] or [`Seek`]. As with the standard library's files,
/// `flush` makes nothing durable.
///
/// ```
/// use std::io::{Write, read_to_string};
/// use storage::fs::{IoFile, SimFs};
///
/// let disk = SimFs::new();
/// let mut file = IoFile::create(&disk, "notes")?;
/// writeln!(file, "first")?;
/// file.sync_all()?;
/// assert_eq!(read_to_string(IoFile::open(&disk, "./notes")?)?, "first\n");
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Debug)]
pub struct IoFile {
    file: Arc<dyn File>,
    position: u64,
}

impl IoFile {
    /// Opens a file for reading.
    pub fn open(fs: &dyn FileSystem, path: impl AsRef<Path>) -> io::Result<IoFile> {
        fs.open(path.as_ref(), OpenMode::Read).map(IoFile::from)
    }

    /// Opens a file for reading and writing, and empties it. A missing file is created.
    pub fn create(fs: &dyn FileSystem, path: impl AsRef<Path>) -> io::Result<IoFile> {
        let IoFile { file, position: len } = IoFile::at_end(fs, path)?;
        if len > 0 {
            file.set_len(0)?;
        }
        Ok(IoFile::from(file))
    }

    /// Opens a file for reading and writing, with the position at its end. A missing file is created.
    pub fn at_end(fs: &dyn FileSystem, path: impl AsRef<Path>) -> io::Result<IoFile> {
        let file = match fs.open(path.as_ref(), OpenMode::ReadWrite) {
            Err(error) if error.kind() == ErrorKind::NotFound => fs.open(path.as_ref(), OpenMode::CreateNew),
            opened => opened,
        }?;
        Ok(IoFile { position: file.len()?, file })
    }

    /// Makes the bytes and the length durable. The name of a new file also needs [`FileSystem::sync_dir`].
    pub fn sync_all(&self) -> io::Result<()> {
        self.file.sync()
    }

    /// Cuts the file, or extends it with zeros. The position stays.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
}

impl From<Arc<dyn File>> for IoFile {
    fn from(file: Arc<dyn File>) -> IoFile {
        IoFile { file, position: 0 }
    }
}

impl Read for IoFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.file.len()?.saturating_sub(self.position)).unwrap_or(usize::MAX);
        let (buffer, _) = buffer.split_at_mut(left.min(buffer.len()));
        if !buffer.is_empty() {
            self.file.read_at(self.position, buffer)?;
        }

        self.position += buffer.len() as u64;
        Ok(buffer.len())
    }
}

impl Write for IoFile {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if !data.is_empty() {
            self.file.write_at(self.position, data)?;
        }
        self.position += data.len() as u64;
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for IoFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.file.len()?.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };

        let is_valid = |position: &u64| i64::try_from(*position).is_ok();
        let invalid = || io::Error::new(ErrorKind::InvalidInput, "a seek to a negative or overflowing position");
        self.position = position.filter(is_valid).ok_or_else(invalid)?;
        Ok(self.position)
    }
}

// Copies of a data directory, and the faults of tests/manual/library/damage in them.
package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
)

type fileKind string

const (
	database fileKind = "database"
	wal      fileKind = "WAL"
	other    fileKind = "other"
)

// file is a file or a folder. Zeros follow its bytes up to its length.
type file struct {
	path     string
	isFolder bool
	bytes    []byte
	length   int
	kind     fileKind
	used     []span
}

// image is a data directory, parents first.
type image []file

func readImage(dir string) (found image, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			found = append(found, file{path: path, isFolder: true})
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, path))
		if err != nil {
			return err
		}

		one := file{path: path, bytes: bytes.Clone(withoutBlankEnd(content)), length: len(content)}
		switch name, extension := entry.Name(), filepath.Ext(path); {
		case name == "db":
			one.kind, one.used = database, withoutBlankSectors(content, usedByBolt(content))
		case name == "base.redb":
			one.kind, one.used = database, withoutBlankSectors(content, usedByRedb(content))
		case extension == ".wal" || extension == ".seg" || extension == ".val":
			one.kind, one.used = wal, written(one.bytes)
		case extension == ".snap" || name == "identity" || name == "segments.end":
			one.kind, one.used = other, written(one.bytes)
		}
		found = append(found, one)
		return nil
	})
	return found, err
}

func withoutBlankEnd(content []byte) []byte {
	blank := make([]byte, pageBytes)
	for bytes.HasSuffix(content, blank) {
		content = content[:len(content)-pageBytes]
	}
	return content
}

// write replaces the directory.
func (files image) write(dir string) {
	must(os.RemoveAll(dir))
	for _, one := range files {
		path := filepath.Join(dir, one.path)
		if one.isFolder {
			must(os.Mkdir(path, 0o700))
			continue
		}
		must(os.WriteFile(path, one.bytes, 0o600))
		must(os.Truncate(path, int64(one.length)))
	}
}

// page is the content of a page of a file; zeros where there is none.
func (files image) page(path string, at int) []byte {
	content := make([]byte, pageBytes)
	for _, one := range files {
		if one.path == path && at < len(one.bytes) {
			copy(content, one.bytes[at:])
		}
	}
	return content
}

func (files image) usedBytes(kind fileKind) (total int) {
	for _, one := range files {
		for _, used := range one.used {
			if one.kind == kind {
				total += used.length
			}
		}
	}
	return total
}

// usedByte finds the file and the offset of the byte with this number among those in use.
func (files image) usedByte(kind fileKind, number int) (index, at int) {
	for index, one := range files {
		if one.kind != kind {
			continue
		}
		for _, used := range one.used {
			if number < used.length {
				return index, used.at + number
			}
			number -= used.length
		}
	}
	panic(fmt.Sprintf("no file of the kind %q has bytes in use", kind))
}

type harm string

const (
	flippedBit   harm = "flipped bit"
	zeroedSector harm = "zeroed sector"
	lostEnd      harm = "lost end"
	missingFile  harm = "missing file"
	stalePage    harm = "stale page"
)

// fault is the same for both servers.
type fault struct {
	kind  fileKind
	harm  harm
	place float64 // among the bytes in use, from 0 to 1
	pick  int     // the bit, the way to lose an end, or the earlier content
}

// drawFault gives the harms the shares that they have in tests/manual/library/damage.
func drawFault(random *rand.Rand) fault {
	kinds := slices.Concat(slices.Repeat([]fileKind{database, wal}, 9), []fileKind{other, other})
	harms := slices.Concat(slices.Repeat([]harm{flippedBit}, 7), slices.Repeat([]harm{zeroedSector, lostEnd}, 3),
		[]harm{missingFile}, slices.Repeat([]harm{stalePage}, 6))
	return fault{kinds[random.IntN(len(kinds))], harms[random.IntN(len(harms))], random.Float64(), random.IntN(1 << 20)}
}

// strike returns a damaged copy of the last image, and the place of the damage.
func (f fault) strike(images []image) (image, string) {
	last := images[len(images)-1]
	index, at := last.usedByte(f.kind, int(f.place*float64(last.usedBytes(f.kind))))
	damaged := slices.Clone(last)
	hit := &damaged[index]
	place := fmt.Sprintf("%s at byte %d of %s", f.harm, at, hit.path)

	hit.bytes = bytes.Clone(hit.bytes)
	hit.bytes = append(hit.bytes, make([]byte, max(0, at+1-len(hit.bytes)))...)
	switch f.harm {
	case flippedBit:
		hit.bytes[at] ^= 1 << (f.pick % 8)
	case zeroedSector:
		copy(hit.bytes[at-at%sectorBytes:], make([]byte, sectorBytes))
	case lostEnd:
		hit.bytes = hit.bytes[:at]
		if f.pick%3 == 0 {
			hit.bytes = hit.bytes[:at-at%sectorBytes]
			place += ", zeroed"
		} else {
			hit.length = at
		}
	case missingFile:
		damaged = slices.Delete(damaged, index, index+1)
	case stalePage:
		at -= at % pageBytes
		var earlier [][]byte
		for _, old := range images {
			if content := old.page(hit.path, at); !bytes.Equal(content, last.page(hit.path, at)) {
				earlier = append(earlier, content)
			}
		}
		if earlier == nil {
			earlier = [][]byte{make([]byte, pageBytes)}
		}
		copy(hit.bytes[at:], earlier[f.pick%len(earlier)])
	}
	return damaged, place
}

// withoutUnusedBytes zeroes what no fault aims at in the database file, except its first two pages with the older commit.
func (files image) withoutUnusedBytes() image {
	files = slices.Clone(files)
	for index, one := range files {
		if one.kind != database {
			continue
		}
		kept := make([]byte, one.length)
		copy(kept[:2*pageBytes], one.bytes)
		for _, used := range one.used {
			copy(kept[used.at:used.at+used.length], one.bytes[min(used.at, len(one.bytes)):])
		}
		files[index].bytes = kept
	}
	return files
}

// The bytes of a file that are in use: no free page, no unused rest of a page, and no preallocated zeros.
package main

import (
	"bytes"
	"encoding/binary"
)

const (
	sectorBytes = 512
	pageBytes   = 4096
)

type span struct{ at, length int }

func u16(b []byte, at int) int { return int(binary.LittleEndian.Uint16(b[at:])) }
func u32(b []byte, at int) int { return int(binary.LittleEndian.Uint32(b[at:])) }
func u64(b []byte, at int) int { return int(binary.LittleEndian.Uint64(b[at:])) }

// written is each sector up to its last byte that is not zero. The histories are too short to reuse a segment of a WAL.
func written(file []byte) (used []span) {
	for at := 0; at < len(file); at += sectorBytes {
		if length := len(bytes.TrimRight(file[at:min(at+sectorBytes, len(file))], "\x00")); length > 0 {
			used = append(used, span{at, length})
		}
	}
	return used
}

// withoutBlankSectors leaves out the sectors that zeroing would not change.
func withoutBlankSectors(file []byte, spans []span) (used []span) {
	for _, one := range spans {
		for at, end := one.at, one.at+one.length; at < end; {
			sector := at - at%sectorBytes
			next := min(sector+sectorBytes, end)
			if written(file[sector:sector+sectorBytes]) != nil {
				used = append(used, span{at, next - at})
			}
			at = next
		}
	}
	return used
}

// usedByBolt is the newer meta page, and each page that it leads to, up to its last key or value.
func usedByBolt(file []byte) []span {
	const branch, bucket, headerBytes, elementBytes = 1, 1, 16, 16
	const pageSizeAt, rootAt, transactionAt, metaBytes = 24, 32, 64, 80
	size := u32(file, pageSizeAt)
	meta := 0
	if u64(file, size+transactionAt) > u64(file, transactionAt) {
		meta = size
	}
	used := []span{{meta, metaBytes}}

	var walk func(number int)
	walk = func(number int) {
		page := file[number*size:]
		end := headerBytes
		for index := range u16(page, 10) {
			at := headerBytes + index*elementBytes
			if u16(page, 8) == branch {
				end = at + u32(page, at) + u32(page, at+4)
				walk(u64(page, at+8))
				continue
			}

			value := at + u32(page, at+4) + u32(page, at+8)
			end = value + u32(page, at+12)
			// A bucket without a root lies within its value.
			if u32(page, at) == bucket && u64(page, value) != 0 {
				walk(u64(page, value))
			}
		}
		used = append(used, span{number * size, end})
	}
	walk(u64(file, meta+rootAt))
	return used
}

// usedByRedb is the header with its last commit, and each page that it leads to, up to its last key or value.
// storage/src/db/file/page.rs describes the format. The file has one region.
func usedByRedb(file []byte) []span {
	const branch, variable, headerBytes, commitBytes = 2, -1, 64, 128
	commit := headerBytes + commitBytes*int(file[9]&1)
	used := []span{{0, headerBytes}, {commit, commitBytes}}

	width := func(table []byte, at int) int {
		if table[at] == 0 {
			return variable
		}
		return u32(table, at+1)
	}
	var walk func(link []byte, keyBytes, valueBytes int, listsTables bool)
	walk = func(link []byte, keyBytes, valueBytes int, listsTables bool) {
		number := binary.LittleEndian.Uint64(link)
		at := int(1+number<<(number>>59)%(1<<20)) * pageBytes
		page := file[at:]
		keys := u16(page, 2)

		// The lists of ends follow the links of a branch, and the header of a leaf.
		ends := 4
		if page[0] == branch {
			ends = 8 + 24*(keys+1)
			for child := range keys + 1 {
				walk(page[8+16*(keys+1)+8*child:], keyBytes, valueBytes, listsTables)
			}
		}
		end := ends + keys*keyBytes
		if keyBytes == variable {
			ends += 4 * keys
			end = u32(page, ends-4)
		}

		switch {
		case page[0] == branch:
		case valueBytes != variable:
			end += keys * valueBytes
		default:
			for row := range keys {
				if table := page[end:]; listsTables && table[9] != 0 {
					walk(table[10:], width(table, 42), width(table, 47), false)
				}
				end = u32(page, ends+4*row)
			}
		}
		used = append(used, span{at, end})
	}
	for list, rootAt := range []int{8, 40} {
		if file[commit+1+list] != 0 {
			walk(file[commit+rootAt:], variable, variable, true)
		}
	}
	return used
}

//go:build linux

package copycheck

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
)

// headSize covers the header of a page, and of a B-tree's first page the magic number and the root's block number.
const headSize = 36

// fileHead is the little that the check reads of a relation's file, whatever its size.
type fileHead struct {
	exists bool
	size   int64
	bytes  []byte
}

// readHead fails unless the file could be read, or does not exist. It opens the file as the server does, for writing
// too.
func readHead(name string) (fileHead, error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return fileHead{}, nil
	} else if err != nil {
		return fileHead{}, err
	}
	defer f.Close()
	head := make([]byte, headSize)
	n, err := f.Read(head)
	if err != nil && !errors.Is(err, io.EOF) {
		return fileHead{}, err
	}
	size, err := f.Seek(0, io.SeekEnd) // Afterwards, so that it includes the root that the head names.
	return fileHead{exists: true, size: size, bytes: head[:n]}, err
}

func (f fileHead) isZeroed() bool {
	return len(f.bytes) > 0 && !slices.ContainsFunc(f.bytes, func(b byte) bool { return b != 0 })
}

// lacksPage reports whether a file is missing, or has no page other than zeros at an offset. A file that may not be
// opened proves no loss.
func lacksPage(name string, offset int64) bool {
	f, err := os.Open(name)
	if err != nil {
		return !errors.Is(err, fs.ErrPermission)
	}
	defer f.Close()
	page := fileHead{bytes: make([]byte, headSize)}
	_, err = f.ReadAt(page.bytes, offset)
	return err != nil || page.isZeroed()
}

// relation is what the catalog says about a file.
type relation struct {
	name         string
	pageSize     int64
	segmentPages int64 // a larger relation continues in another file
	isBTree      bool  // it is a valid one, and so has a first page
	isMapped     bool  // it is a catalog that can get a new file without a change of its catalog entry
	isSettled    bool  // its catalog entries are from before the last checkpoint that precedes the server's start
	isLocked     bool  // exclusively, by a transaction of the primary
}

// hasOldFile reports whether the relation had its file at that checkpoint.
func (r relation) hasOldFile() bool { return r.isSettled && !r.isMapped }

// fits reports whether a file can be the relation's. A page of zeros is valid, because the server extends a file
// before it writes the page.
func (r relation) fits(f fileHead) bool {
	switch {
	case !f.exists:
		return false
	case f.size < r.pageSize || len(f.bytes) < headSize:
		return !r.isBTree
	case f.isZeroed():
		return !r.isBTree || !r.hasOldFile()
	}
	// The offsets are those of PageHeaderData and BTMetaPageData.
	const layoutVersion, bTreeMagic, leastSegmentSize = 4, 0x053162, 1 << 30
	short := func(at int) int64 { return int64(binary.NativeEndian.Uint16(f.bytes[at:])) }
	lower := short(12)
	upper := short(14)
	special := short(16)
	sizeAndVersion := short(18)
	if lower > upper || upper > special || special > r.pageSize || sizeAndVersion != r.pageSize|layoutVersion {
		return false
	}
	magic := binary.NativeEndian.Uint32(f.bytes[24:])
	root := int64(binary.NativeEndian.Uint32(f.bytes[32:]))
	return !r.isBTree || (magic == bTreeMagic && (root*r.pageSize < f.size || f.size >= leastSegmentSize))
}

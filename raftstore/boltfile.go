package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"slices"
)

// checkBolt validates a bbolt file before bbolt maps and trusts it. Otherwise a truncated file causes a memory
// fault, a wrong page causes a panic or an endless loop, and a flipped bit hides acknowledged entries. bbolt also
// falls back to the older meta page if the newer is damaged, which loses the last entry or vote.
//
// The format is version 2, unchanged since bbolt was forked. The check also relies on how bbolt has always
// written it (dense pages, every page either in use or in the free list); a release that differs fails every test
// that reopens a store.
//
// used reports whether the file has ever held data.
func checkBolt(path string) (used bool, err error) {
	file, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer file.Close()
	b := &boltFile{from: file}
	err = b.check()
	return b.used, err
}

func (b *boltFile) check() error {
	if err := b.readMetaPages(); err != nil {
		return err
	}
	info, err := b.from.Stat()
	if err != nil {
		return err
	}
	if want := int64(b.pages) * int64(b.pageSize); info.Size() < want {
		return fmt.Errorf("it is truncated: %d bytes are in use, but the file has %d", want, info.Size())
	}
	b.use = make([]pageUse, b.pages)
	b.use[0], b.use[1] = pageOfTree, pageOfTree
	if err := b.checkTree(bucketNames, b.root, nil, nil); err != nil {
		return err
	}
	return b.checkFree()
}

// The buckets of raft-boltdb. The empty name stands for the root tree, which lists the buckets.
const (
	bucketNames  = ""
	bucketLog    = "logs"
	bucketStable = "conf"
)

// checkKey rejects keys that raft never writes to the bucket, because a corrupt key would hide its value.
func checkKey(bucket string, e element) error {
	known := false
	switch bucket {
	case bucketNames:
		known = e.bucket && (string(e.key) == bucketLog || string(e.key) == bucketStable)
	case bucketLog:
		known = !e.bucket && len(e.key) == 8
	case bucketStable:
		known = !e.bucket && slices.Contains([]string{keyTerm, keyVoteTerm, keyVoteCandidate}, string(e.key))
	}
	if !known {
		return fmt.Errorf("unknown key %.40q", e.key)
	}
	return nil
}

const (
	boltMagic   = 0xED0CDAED
	boltVersion = 2

	pageHeaderSize = 16 // of a page: id 8, flags 2, count 2, overflow 4
	elementSize    = 16 // of a branch: position 4, key 4, page 8; of a leaf: flags 4, position 4, key 4, value 4
	branchPage     = 0x01
	leafPage       = 0x02
	freePage       = 0x10
	bucketInLeaf   = 0x01

	noFreeList = ^uint64(0)
)

type pageUse byte

const (
	pageUnseen pageUse = iota
	pageOfTree
	pageFree
)

// boltFile holds the values of the newest meta page, and tracks the visited pages.
type boltFile struct {
	from     *os.File
	pageSize uint64
	pages    uint64 // in use or free; the file may be longer
	root     uint64
	free     uint64
	use      []pageUse
	used     bool // at least one bucket exists
}

// readMetaPages reads the first two pages. Transactions write them alternately, with a write smaller than a
// sector, so an invalid one means corruption and not a torn write.
func (b *boltFile) readMetaPages() error {
	b.pageSize = 4096 // within the first page for any page size
	var transactions [2]uint64
	order := binary.NativeEndian
	for i := range uint64(2) {
		page := make([]byte, pageHeaderSize+64)
		if _, err := b.from.ReadAt(page, int64(i*b.pageSize)); err != nil {
			return fmt.Errorf("read meta page %d: %w", i, err)
		}
		head := page[pageHeaderSize:]
		sum := fnv.New64a()
		_, _ = sum.Write(head[:56])
		transactions[i] = order.Uint64(head[48:])
		if order.Uint32(head) != boltMagic || order.Uint32(head[4:]) != boltVersion ||
			order.Uint64(head[56:]) != sum.Sum64() || order.Uint64(page) != i || transactions[i]%2 != i {
			return fmt.Errorf("meta page %d is corrupt", i)
		}
		b.pageSize = uint64(order.Uint32(head[8:]))
		if i == 0 || transactions[1] > transactions[0] {
			b.root, b.free, b.pages = order.Uint64(head[16:]), order.Uint64(head[32:]), order.Uint64(head[40:])
		}
	}
	if transactions[0]+1 != transactions[1] && transactions[1]+1 != transactions[0] {
		return fmt.Errorf("its meta pages are from transactions %d and %d", transactions[0], transactions[1])
	}
	return nil
}

// readPage reads a page and its overflow pages. None may have been visited before.
func (b *boltFile) readPage(id uint64, as pageUse) (page []byte, flags uint16, count int, err error) {
	if id < 2 || id >= b.pages {
		return nil, 0, 0, fmt.Errorf("page %d does not exist", id)
	}
	head := make([]byte, pageHeaderSize)
	if _, err := b.from.ReadAt(head, int64(id*b.pageSize)); err != nil {
		return nil, 0, 0, fmt.Errorf("read page %d: %w", id, err)
	}
	order := binary.NativeEndian
	more := uint64(order.Uint32(head[12:]))
	if order.Uint64(head) != id || id+more >= b.pages {
		return nil, 0, 0, fmt.Errorf("page %d has an invalid header", id)
	}
	for i := id; i <= id+more; i++ {
		if b.use[i] != pageUnseen {
			return nil, 0, 0, fmt.Errorf("page %d is used twice", i)
		}
		b.use[i] = as
	}
	page = make([]byte, (1+more)*b.pageSize)
	if _, err := b.from.ReadAt(page, int64(id*b.pageSize)); err != nil {
		return nil, 0, 0, fmt.Errorf("read page %d: %w", id, err)
	}
	return page, order.Uint16(head[8:]), int(order.Uint16(head[10:])), nil
}

// checkTree checks a page of a bucket and its subtree. Keys must be in the range [low, high).
func (b *boltFile) checkTree(bucket string, id uint64, low, high []byte) error {
	page, flags, count, err := b.readPage(id, pageOfTree)
	if err != nil {
		return err
	}
	nonroot := low != nil || high != nil
	if (flags != branchPage && flags != leafPage) || (count == 0 && (nonroot || flags == branchPage)) {
		return fmt.Errorf("page %d is neither branch nor leaf", id)
	}
	elements, err := splitPage(page, flags == leafPage, count, low, high)
	if err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	for i, e := range elements {
		if flags == leafPage {
			err = b.checkLeaf(bucket, e)
		} else {
			next := high
			if i+1 < len(elements) {
				next = elements[i+1].key
			}
			err = b.checkTree(bucket, e.child, e.key, next)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *boltFile) checkLeaf(bucket string, e element) error {
	if err := checkKey(bucket, e); err != nil || !e.bucket {
		return err
	}
	b.used = true
	return b.checkBucket(string(e.key), e.value)
}

// checkBucket checks a bucket, which is either a tree or, if it is small, a page inlined in the value.
func (b *boltFile) checkBucket(name string, value []byte) error {
	if len(value) < 16 {
		return fmt.Errorf("a bucket of %d bytes", len(value))
	}
	order := binary.NativeEndian
	if root := order.Uint64(value); root != 0 {
		return b.checkTree(name, root, nil, nil)
	}
	page := value[16:]
	if len(page) < pageHeaderSize || order.Uint16(page[8:]) != leafPage {
		return errors.New("an inline bucket is corrupt")
	}
	elements, err := splitPage(page, true, int(order.Uint16(page[10:])), nil, nil)
	for _, e := range elements {
		if err == nil {
			err = b.checkLeaf(name, e)
		}
	}
	return err
}

type element struct {
	key, value []byte
	bucket     bool
	child      uint64
}

// splitPage parses a page into its elements. Keys and values follow the element list in order, without gaps.
func splitPage(page []byte, leaf bool, count int, low, high []byte) ([]element, error) {
	order := binary.NativeEndian
	elements := make([]element, count)
	at := uint64(pageHeaderSize + count*elementSize)
	for i := range elements {
		begin := uint64(pageHeaderSize + i*elementSize)
		if begin+elementSize > uint64(len(page)) {
			return nil, fmt.Errorf("element %d of %d exceeds the page", i, count)
		}
		raw := page[begin : begin+elementSize]
		number := func(at int) uint64 { return uint64(order.Uint32(raw[at:])) }
		e := &elements[i]
		position := number(0)
		keySize := number(4)
		valueSize := uint64(0)
		if leaf {
			e.bucket = number(0)&bucketInLeaf != 0
			position, keySize, valueSize = number(4), number(8), number(12)
		} else {
			e.child = order.Uint64(raw[8:])
		}
		if begin+position != at || at+keySize+valueSize > uint64(len(page)) || keySize == 0 {
			return nil, fmt.Errorf("element %d of %d has a wrong offset", i, count)
		}
		e.key = page[at : at+keySize]
		e.value = page[at+keySize : at+keySize+valueSize]
		at += keySize + valueSize
		if (i > 0 && bytes.Compare(elements[i-1].key, e.key) >= 0) ||
			(low != nil && bytes.Compare(e.key, low) < 0) || (high != nil && bytes.Compare(e.key, high) >= 0) {
			return nil, fmt.Errorf("the key of element %d of %d is out of order", i, count)
		}
	}
	return elements, nil
}

// checkFree checks the free list. A free page that is in use would be overwritten. A page that is neither free
// nor in use belongs to a lost part of the tree.
func (b *boltFile) checkFree() error {
	if b.free == noFreeList {
		return nil
	}
	page, flags, count, err := b.readPage(b.free, pageOfTree)
	if err != nil {
		return err
	}
	list := page[pageHeaderSize:]
	order := binary.NativeEndian
	n := uint64(count)
	if count == 0xFFFF {
		n = order.Uint64(list)
		list = list[8:]
	}
	if flags != freePage || n > uint64(len(list))/8 {
		return fmt.Errorf("page %d is not the list of free pages", b.free)
	}
	for i := range n {
		id := order.Uint64(list[8*i:])
		if id < 2 || id >= b.pages || b.use[id] != pageUnseen {
			return fmt.Errorf("page %d is free and in use", id)
		}
		b.use[id] = pageFree
	}
	for id, use := range b.use {
		if use == pageUnseen {
			return fmt.Errorf("page %d is neither free nor in use", id)
		}
	}
	return nil
}

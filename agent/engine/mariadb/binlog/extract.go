package binlog

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
)

// FindReceived finds the transactions in a relay log that other lacks. After an error there may be more.
func FindReceived(files []string, other History) (Missing, error) {
	m := Missing{Files: files}
	s := logScanner{begin: func(History) {}, each: func(t Transaction) {
		if !other.Has(t.GTID) {
			m.Transactions = append(m.Transactions, t)
		}
	}}
	err := s.scanFiles(files)
	return m, errors.Join(err, s.damage())
}

// FindLast finds the transactions that other has among the last count of a binlog. It reads at most the last two files,
// beyond which no truncation reaches.
func FindLast(files []string, count int, other History) (m Missing, err error) {
	for from := len(files) - 1; from >= max(0, len(files)-2) && len(m.Transactions) < count; from-- {
		m = Missing{Files: files[from:]}
		if err := scanTransactions(m.Files, func(History) {}, func(t Transaction) {
			m.Transactions = append(m.Transactions[max(0, len(m.Transactions)+1-count):], t)
		}); err != nil {
			return Missing{}, err
		}
	}
	m.Transactions = slices.DeleteFunc(m.Transactions, func(t Transaction) bool { return !other.Has(t.GTID) })
	return m, nil
}

// Extract writes the result of FindReceived or FindLast as one binlog file. mariadb-binlog cannot read the relay log
// itself: it drops the rows of a transaction that spans two files.
func Extract(w io.Writer, m Missing) error {
	x := extraction{out: bufio.NewWriter(w), left: m.Transactions}
	if _, err := x.out.WriteString(magic); err != nil {
		return err
	}
	for i, name := range m.Files {
		if err := x.copyFile(i, name); err != nil {
			return fmt.Errorf("copy transactions from %s: %w", name, err)
		}
	}
	if len(x.left) > 0 {
		return fmt.Errorf("the relay log no longer has %v", x.left[0].GTID)
	}
	return x.out.Flush()
}

// extraction is the state of Extract between two files.
type extraction struct {
	out    *bufio.Writer
	left   []Transaction
	inside bool         // the next event belongs to left[0]
	format bytes.Buffer // the last format description, unless it has been written
}

func (x *extraction) copyFile(index int, name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	at := Location{File: index, Offset: int64(len(magic))}
	in := bufio.NewReader(io.NewSectionReader(f, at.Offset, math.MaxInt64))
	for len(x.left) > 0 {
		head, err := in.Peek(eventHeader)
		if err != nil {
			return ignoreEOF(err)
		}
		kind := head[4]
		length := int64(binary.LittleEndian.Uint32(head[9:]))
		if length < eventHeader {
			return nil // A crash has torn the end of the file.
		}
		if at == x.left[0].Start {
			x.inside = true
			if _, err := x.format.WriteTo(x.out); err != nil {
				return err
			}
		}
		to := io.Discard
		if kind == eventFormat {
			x.format.Reset()
			to = &x.format
		} else if x.inside && kind != eventRotate && kind != eventStop {
			to = x.out
		}
		if _, err := io.CopyN(to, in, length); err != nil {
			return ignoreEOF(err)
		}
		at.Offset += length
		if at == x.left[0].End {
			x.inside = false
			x.left = x.left[1:]
		}
	}
	return nil
}

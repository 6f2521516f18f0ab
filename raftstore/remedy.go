package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// replaceNodeAdvice ends every error about unusable files. Files repaired by hand could lack a vote or an entry
// that the node has acknowledged.
const replaceNodeAdvice = "this node must not start on it. If a quorum of the other nodes runs, replace this one: " +
	"move its data directory away and start it again, and it rejoins without a vote until it has caught up; " +
	"if not, recover from another node or restore from a backup. See docs/guides/nodes.md"

// enableTLSAdvice explains how to move a node from --insecure to TLS.
const enableTLSAdvice = "this node must not start on it with TLS. If the other nodes have always had TLS, " +
	"move its data directory away and start it again; " +
	"if the whole group ran without TLS, take a backup of it and restore that. " +
	"See docs/guides/certificates.md, From --insecure to TLS"

func damagedFile(path string, err error) error {
	return fmt.Errorf("%s is %w (%w): %s", path, ErrDamaged, err, replaceNodeAdvice)
}

// withRemedy adds a remedy to a file system error. No data is lost in these cases, because a failed write was
// never acknowledged.
func withRemedy(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w: make room on that disk, then start this node again", err)
	case errors.Is(err, syscall.EROFS), errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: let the user that this node runs as write to its data directory, then start it again", err)
	case errors.Is(err, ErrDamaged):
		return fmt.Errorf("%w: start this node again, it then checks its files", err)
	default:
		return err
	}
}

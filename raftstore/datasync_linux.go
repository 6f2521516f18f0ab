package raftstore

import (
	"os"
	"syscall"
)

// syncData syncs as bbolt does. A full fsync would also wait for the file system's journal, which a vote does not.
func syncData(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }

package health

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

func readDeviceNumber(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", fmt.Errorf("find the disk of %s: %w", dir, err)
	}
	return fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)), nil
}

// runProbe alternates synced writes and direct reads, and passes the duration of each to next until that returns false.
// With isTimed, the durations leave out the time that the thread waited for a CPU, so that a busy CPU is no slow disk.
func runProbe(dir string, isTimed bool, next func(took time.Duration) bool) {
	readClock := clock.Now
	if isTimed {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		readClock = func() time.Time {
			queued := numberAt(strings.Fields(HostCounters{}.read("/proc/thread-self/schedstat")), 1)
			return clock.Now().Add(-time.Duration(queued))
		}
	}
	fd, isWritable := openProbeFile(dir)
	if fd < 0 {
		return
	}
	defer func() { _ = unix.Close(fd) }() // Nothing of the file is kept.
	block := newAlignedBlock()
	for i, began := 0, readClock(); ; i++ {
		transfer := unix.Pread
		if isWritable && i%2 == 0 {
			transfer = unix.Pwrite
		}
		if _, err := transfer(fd, block, 0); err != nil {
			return
		}
		ended := readClock()
		if !next(max(ended.Sub(began), 0)) {
			return
		}
		began = ended
	}
}

// openProbeFile creates a file without a name, which no backup, rewind or clone can trip over. Where that is
// impossible, as on NFS, it opens one of the database's files for reading. It returns -1 if both fail.
func openProbeFile(dir string) (fd int, isWritable bool) {
	for _, direct := range []int{unix.O_DIRECT, 0} {
		if fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_DSYNC|unix.O_CLOEXEC|direct, 0o600); err == nil {
			return fd, true
		}
	}
	fd = -1
	_ = filepath.WalkDir(dir+"/", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		if info, err := entry.Info(); err != nil || info.Size() == 0 {
			return err
		}
		fd, _ = unix.Open(name, unix.O_RDONLY|unix.O_DIRECT|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		return fs.SkipAll
	})
	return fd, false
}

// newAlignedBlock returns a buffer for direct I/O.
func newAlignedBlock() []byte {
	buf := make([]byte, 2*probeSize)
	offset := -uintptr(unsafe.Pointer(unsafe.SliceData(buf))) % probeSize
	block := buf[offset : offset+probeSize]
	block[0] = 1 // A file system that compresses would not store zeros.
	return block
}

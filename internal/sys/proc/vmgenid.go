package proc

import (
	"errors"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

// This file reports a change of the VM generation ID, by which a hypervisor tells a guest that it was started
// from a snapshot or cloned. Linux does not show the ID to programs, and most versions send no uevent. Its vmgenid
// driver does leave a line in the kernel log, which this package waits for.
//
// It reports nothing without that driver, without the hypervisor's device, or about the time before [OpenVMGeneration].

const (
	changeMessage = "random: crng reseeded due to virtual machine fork"
	// maxRecord fits any record. The kernel refuses to read one into a smaller buffer.
	maxRecord = 8192
	// firstUserPriority is the lowest priority value that a program can write. The lower ones are the kernel's.
	firstUserPriority = 8
)

// OpenVMGeneration opens the kernel log at its end. That may need CAP_SYSLOG.
func OpenVMGeneration() (io.ReadCloser, error) {
	if runtime.GOOS != "linux" {
		return nil, errors.ErrUnsupported
	}
	// In a container the path may lead to a terminal or a pipe, on which the seek fails.
	log, err := os.OpenFile("/dev/kmsg", os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	if _, err := log.Seek(0, io.SeekEnd); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// WaitForVMGeneration returns nil when the ID has changed, or the error that ends the log. Each read must yield one
// record.
func WaitForVMGeneration(log io.Reader) error {
	record := make([]byte, maxRecord)
	for {
		switch n, err := log.Read(record); {
		case errors.Is(err, syscall.EPIPE): // records were overwritten; the next read continues with the oldest
		case err != nil:
			return err
		case isChange(string(record[:n])):
			return nil
		}
	}
}

// isChange examines a record of the form "PRIORITY,SEQUENCE,TIME,FLAGS;MESSAGE".
func isChange(record string) bool {
	header, message, _ := strings.Cut(record, ";")
	first, _, _ := strings.Cut(header, ",")
	priority, err := strconv.Atoi(first)
	return err == nil && priority < firstUserPriority && strings.HasPrefix(message, changeMessage)
}

//go:build linux

package host

import (
	"cmp"
	"net"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// lastNotification is queued behind the notifications of a process that has ended, so that none is lost.
const lastNotification = "END"

// descriptorStore stands in for systemd's file descriptor store; see sd_notify(3). A file's name is its FDNAME.
type descriptorStore struct {
	mu    sync.Mutex
	files []*os.File
}

func (s *descriptorStore) readNotifications(socket *net.UnixConn, onReady func()) {
	text, control := make([]byte, 4096), make([]byte, 1024)
	for {
		n, controlSize, _, _, err := socket.ReadMsgUnix(text, control)
		if err != nil || string(text[:n]) == lastNotification {
			return
		}
		fields := map[string]string{}
		for line := range strings.SplitSeq(string(text[:n]), "\n") {
			key, value, _ := strings.Cut(line, "=")
			fields[key] = value
		}
		if fields["FDSTOREREMOVE"] == "1" {
			s.removeIf(func(f *os.File) bool { return f.Name() == fields["FDNAME"] })
		}
		for _, fd := range parseDescriptors(control[:controlSize]) {
			if fields["FDSTORE"] == "1" {
				s.add(os.NewFile(uintptr(fd), cmp.Or(fields["FDNAME"], "stored")))
			} else {
				_ = unix.Close(fd)
			}
		}
		if fields["READY"] == "1" {
			onReady()
		}
	}
}

func parseDescriptors(control []byte) (all []int) {
	messages, _ := unix.ParseSocketControlMessage(control) // the kernel wrote them
	for _, m := range messages {
		fds, _ := unix.ParseUnixRights(&m)
		all = append(all, fds...)
	}
	return all
}

// add stores a file, in place of a duplicate.
func (s *descriptorStore) add(file *os.File) {
	added, _ := file.Stat()
	s.removeIf(func(f *os.File) bool {
		stored, _ := f.Stat()
		return os.SameFile(added, stored)
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = append(s.files, file)
}

func (s *descriptorStore) removeIf(matches func(*os.File) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files = slices.DeleteFunc(s.files, func(f *os.File) bool { return matches(f) && f.Close() == nil })
}

func (s *descriptorStore) clear() { s.removeIf(func(*os.File) bool { return true }) }

// list returns the files for a new process. Closed connections stay, as the agent requests with FDPOLL=0.
func (s *descriptorStore) list() (names []string, files []*os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		names = append(names, f.Name())
	}
	return names, slices.Clone(s.files)
}

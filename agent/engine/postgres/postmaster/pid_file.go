//go:build linux

package postmaster

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// PidFileContents is the content of postmaster.pid.
type PidFileContents struct {
	PID       int
	Port      uint16
	SocketDir string
	ShmID     int    // of its memory segment, -1 if not known
	State     string // "ready" if it accepts connections
}

// ReadPidFile parses postmaster.pid. It returns fs.ErrNotExist if the file is missing or names no postmaster.
func ReadPidFile(dataDir string) (PidFileContents, error) {
	text, err := os.ReadFile(filepath.Join(dataDir, "postmaster.pid"))
	if err != nil {
		return PidFileContents{}, fmt.Errorf("look for a running server: %w", err)
	}
	return parsePidFile(dataDir, text)
}

func parsePidFile(dataDir string, text []byte) (PidFileContents, error) {
	lines := strings.Split(string(text), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(lines[0]))
	if err != nil || pid <= 0 {
		// The file is being written, or was left by a single-user server (negative PID).
		return PidFileContents{}, fmt.Errorf("look for a running server: postmaster.pid contains %q: %w",
			lines[0], fs.ErrNotExist)
	}
	file := PidFileContents{PID: pid, ShmID: -1}
	if len(lines) > 4 {
		port, _ := strconv.ParseUint(lines[3], 10, 16)
		file.Port = uint16(port)
		file.SocketDir = lines[4]
		if file.SocketDir != "" && !strings.ContainsAny(file.SocketDir[:1], "/@") { // Patroni's examples use ".".
			file.SocketDir = filepath.Join(dataDir, file.SocketDir)
		}
	}
	if len(lines) > 6 {
		if fields := strings.Fields(lines[6]); len(fields) == 2 {
			if id, err := strconv.Atoi(fields[1]); err == nil {
				file.ShmID = id
			}
		}
	}
	if len(lines) > 7 {
		file.State = strings.TrimSpace(lines[7])
	}
	return file, nil
}

// FormerPidFile identifies the postmaster.pid that a crashed server has left behind. After a boot, and above all in a
// container, the next server can get the same PID. The file's state would then pass for that of the new server, which
// a SIGHUP kills until it has installed its signal handlers.
type FormerPidFile struct {
	pid      int // 0: there was no file
	modified time.Time
}

// ReadFormerPidFile must be called before a server is started.
func ReadFormerPidFile(dataDir string) FormerPidFile {
	info, errStat := os.Stat(filepath.Join(dataDir, "postmaster.pid"))
	file, err := ReadPidFile(dataDir)
	if errStat != nil || err != nil {
		return FormerPidFile{}
	}
	return FormerPidFile{pid: file.PID, modified: info.ModTime()}
}

// OwnPidFile returns the content of postmaster.pid, and whether this run has written it.
func (r *Run) OwnPidFile(dataDir string) (_ PidFileContents, isOwn bool, _ error) {
	file, err := os.Open(filepath.Join(dataDir, "postmaster.pid"))
	if err != nil {
		return PidFileContents{}, false, fmt.Errorf("look for a running server: %w", err)
	}
	defer file.Close()
	return r.readOwnPidFile(dataDir, file)
}

func (r *Run) readOwnPidFile(dataDir string, file *os.File) (_ PidFileContents, isOwn bool, _ error) {
	info, err := file.Stat()
	if err != nil {
		return PidFileContents{}, false, fmt.Errorf("look for a running server: %w", err)
	}
	text := make([]byte, 4<<10)
	n, _ := file.ReadAt(text, 0) // The file is shorter. If nothing is read, parsing fails.
	contents, err := parsePidFile(dataDir, text[:n])
	isFormer := r.Former.pid == r.PID && r.Former.modified.Equal(info.ModTime())
	return contents, err == nil && contents.PID == r.PID && !isFormer, err
}

// StartWatch follows a starting server through its postmaster.pid. The postmaster writes a state there only when it has
// read its configuration, loaded its libraries, allocated its memory and bound its ports, just before recovery. The
// file is kept open, so that this can still be read after a quick exit has removed it.
type StartWatch struct {
	Run     *Run
	DataDir string
	file    *os.File
}

// Poll returns the server's state, which is "" until recovery begins, and updates Run.BeganRecovery.
func (w *StartWatch) Poll() string {
	if w.file == nil {
		w.file, _ = os.Open(filepath.Join(w.DataDir, "postmaster.pid"))
	}
	contents, isOwn, _ := w.Run.readOwnPidFile(w.DataDir, w.file)
	if !isOwn {
		w.Close() // The file is not there yet, or is a former server's.
		return ""
	}
	if contents.State != "" {
		w.Run.BeganRecovery.Store(true)
	}
	return contents.State
}

// Close closes the file.
func (w *StartWatch) Close() {
	_ = w.file.Close() // It was only read, and may be nil.
	w.file = nil
}

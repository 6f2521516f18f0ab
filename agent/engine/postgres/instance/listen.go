//go:build linux

package instance

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// ListenAddresses returns the listen_addresses of a server that the agent starts.
func (in *Instance) ListenAddresses() string {
	host := in.ListenHost()
	hosts := in.Cfg.ListenHosts()
	switch {
	case slices.Contains(hosts, host), slices.Contains(hosts, "*"),
		slices.Contains(hosts, "0.0.0.0") && slices.Contains(hosts, "::"):
		return in.Cfg.ListenAddresses
	case len(hosts) == 0, host == "*":
		return host
	case engine.IsWildcardHost(host): // A wildcard cannot be bound after one of its addresses.
		return host + ", " + in.Cfg.ListenAddresses
	}
	return in.Cfg.ListenAddresses + ", " + host
}

// socketList returns the unix_socket_directories of a server that the agent starts.
func (in *Instance) socketList() string {
	switch {
	case strings.TrimSpace(in.Cfg.SocketDirs) == "":
		return in.Cfg.SocketDir
	case ContainsPath(in.SplitSocketDirs(in.Cfg.SocketDirs), in.Cfg.SocketDir):
		return in.Cfg.SocketDirs
	}
	return in.Cfg.SocketDir + ", " + in.Cfg.SocketDirs
}

// SocketDirs returns the directories in which a server that the agent starts has a socket.
func (in *Instance) SocketDirs() []string { return in.SplitSocketDirs(in.socketList()) }

// SplitSocketDirs returns the absolute paths in a value of unix_socket_directories. Abstract sockets have none.
func (in *Instance) SplitSocketDirs(list string) (dirs []string) {
	for _, dir := range pgconf.SplitList(list) {
		if filepath.IsAbs(dir) {
			dirs = append(dirs, filepath.Clean(dir))
		} else if !strings.HasPrefix(dir, "@") {
			dirs = append(dirs, in.Path(dir))
		}
	}
	return dirs
}

// ContainsPath reports whether one of the paths leads to the same file as path.
func ContainsPath(paths []string, path string) bool {
	return slices.ContainsFunc(paths, func(p string) bool {
		return p == filepath.Clean(path) ||
			filesys.SameFile(p, path)
	})
}

// ReadSocketDirs returns the attributes of the socket directories that exist.
func (in *Instance) ReadSocketDirs() map[string]filesys.Attributes {
	found := map[string]filesys.Attributes{}
	for _, dir := range in.SocketDirs() {
		if attributes, err := filesys.ReadAttributes(dir); err == nil && !filesys.IsWithin(in.Cfg.DataDir, dir) {
			found[dir] = attributes
		}
	}
	return found
}

// RestoreSocketDirs recreates missing socket directories, as ReadSocketDirs has found them. A reboot empties /run, and
// systemd removes the RuntimeDirectory of a unit whose server has stopped.
func (in *Instance) RestoreSocketDirs(known map[string]filesys.Attributes) error {
	for _, dir := range in.SocketDirs() {
		if filesys.IsWithin(in.Cfg.DataDir, dir) && !filesys.Exists(in.Path("PG_VERSION")) {
			continue // The data directory must stay empty for a clone.
		}
		if err := in.restoreDir(dir, known); err != nil {
			return fmt.Errorf("recreate a socket directory: %w", err)
		}
	}
	return nil
}

// restoreDir creates a directory and its parents, as far as they are missing.
func (in *Instance) restoreDir(dir string, known map[string]filesys.Attributes) error {
	if filesys.Exists(dir) {
		return nil
	}
	attributes, ok := known[dir]
	if !ok {
		attributes = filesys.Attributes{UID: in.User.UID, GID: in.User.GID, Mode: 0o755}
	}
	if err := cmp.Or(in.restoreDir(filepath.Dir(dir), known), os.Mkdir(dir, 0o700)); err != nil {
		return err
	}
	return attributes.Apply(dir)
}

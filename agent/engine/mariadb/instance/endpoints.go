//go:build linux

package instance

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// lookupTimeout bounds the name lookups for one bind_address.
const lookupTimeout = time.Second

// BindAddress returns the bind_address of the agent's next start: listen_addresses and the host of listen.
// It is "" if the server's default, all addresses, applies.
func (in *Instance) BindAddress(ctx context.Context, options map[string]string) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resolve := func(host string) []netip.Addr {
		found, _ := resolver.FromContext(ctx).Lookup(ctx, host) // An unknown name has no addresses.
		slices.SortFunc(found, netip.Addr.Compare)
		return found
	}
	listen, _, _ := net.SplitHostPort(in.cfg.Listen) // Validate has checked both addresses.
	advertised, _, _ := net.SplitHostPort(in.cfg.Advertise)
	if listen == "" && options["bind_address"] == "" {
		return ""
	}
	// The server would not start with an address that this host lacks.
	hosts := slices.DeleteFunc(in.cfg.ListenHosts(), func(host string) bool {
		return host != "*" && host != listen && !slices.ContainsFunc(resolve(host), isLocal)
	})
	if listen = cmp.Or(listen, "*"); !slices.Contains(hosts, listen) {
		hosts = append(hosts, listen)
	}
	if listen == "::" || listen == "0.0.0.0" { // The partner may use the other family.
		own := resolve(advertised)
		if len(own) > 0 && isLocal(own[0]) &&
			!slices.ContainsFunc(own, func(a netip.Addr) bool { return conf.WildcardOf(a) == listen }) {
			hosts = append(hosts, own[0].String())
		}
	}
	if len(hosts) == 1 {
		return hosts[0]
	}
	return conf.MergeBindAddresses(hosts, resolve)
}

// isLocal reports whether a socket can be bound to an address.
func isLocal(a netip.Addr) bool {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
	return err == nil && conn.Close() == nil
}

// CreateSocketDir creates the socket's directory if it is missing, as a unit's RuntimeDirectory would.
func (in *Instance) CreateSocketDir() error {
	dir := filepath.Dir(in.cfg.Socket)
	if filesys.Exists(dir) {
		return nil
	}
	if err := os.Mkdir(dir, 0o755); err != nil { //nolint:gosec // Local clients must reach the socket.
		return err
	}
	return os.Lchown(dir, in.user.UID, in.user.GID)
}

// CreatePIDDir creates the PID file's directory if it is missing. It acts as the database's user, who may be able to
// edit the options.
func (in *Instance) CreatePIDDir(options map[string]string) error {
	dir := filepath.Dir(in.Resolve(options["pid_file"]))
	if filesys.Exists(dir) {
		return nil
	}
	return in.user.Do(func() error { return os.Mkdir(dir, 0o755) }) //nolint:gosec // Monitors read the file.
}

// LogFile returns the error log of the present or last server, as far as it is known.
func (in *Instance) LogFile() string {
	name, _ := in.logFile.Load().(string)
	return cmp.Or(name, in.cfg.LogFile)
}

// SetLogError records a running server's log_error.
func (in *Instance) SetLogError(value string) {
	if value != "" {
		in.logFile.Store(in.Resolve(value))
	}
}

// OwnLog returns the error log that the options name, or "" if there is none or log_file overrides it.
func (in *Instance) OwnLog(options map[string]string) string {
	name, found := options["log_error"]
	if !found {
		return ""
	}
	if name == "" { // The server derives it from its PID file's name.
		host, _ := os.Hostname()
		name = cmp.Or(options["pid_file"], cmp.Or(options["log_basename"], host, "mysql")+".pid")
		name = strings.TrimSuffix(name, filepath.Ext(name)) + ".err"
	}
	if !strings.Contains(filepath.Base(name), ".") {
		name += ".err"
	}
	if name = in.Resolve(name); in.hasLogKey && name != in.cfg.LogFile {
		return ""
	}
	return name
}

// OpenLog opens the error log for the next start. own is true if the options name it; the administrator then rotates
// it. If the server cannot write there, it logs to log_file, which is better than no server.
func (in *Instance) OpenLog(options map[string]string) (f *os.File, own bool, err error) {
	mode := cmp.Or(in.FileMode(), 0o660)
	if name := in.OwnLog(options); name != "" && in.user.Do(func() error {
		f, err = openLikeServer(name, mode)
		return err
	}) == nil {
		in.logFile.Store(name)
		return f, true, nil
	}
	in.logFile.Store(in.cfg.LogFile)
	f, err = in.user.OpenLog(in.cfg.LogFile)
	return f, false, err
}

// openLikeServer opens a log. A new one gets the permissions that the server would give it: those of the directory's
// default ACL, or else mode.
func openLikeServer(name string, mode os.FileMode) (*os.File, error) {
	const flags = os.O_CREATE | os.O_APPEND | os.O_WRONLY | unix.O_NONBLOCK
	existed := filesys.Exists(name) // also as a link to another directory
	if size, _ := unix.Getxattr(filepath.Dir(name), "system.posix_acl_default", nil); size > 0 && !existed {
		return os.OpenFile(name, flags, 0o666) //nolint:gosec // The ACL takes the place of the umask.
	}
	f, err := os.OpenFile(name, flags, mode)
	if err == nil && !existed {
		_ = f.Chmod(mode) // The agent's umask is not the server's. The log works with either.
	}
	return f, err
}

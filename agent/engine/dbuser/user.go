//go:build linux

package dbuser

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/sys/socket"
)

// User is the operating system's user that owns an instance.
type User struct {
	Name       string
	Home       string
	UID, GID   int
	Credential *syscall.Credential // nil if the agent is this user itself

	late *lateCredential // not nil if Credential has only the groups of /etc/group; see groups.go
}

// Lookup finds the user that runs a database. database is the product name, for error messages.
func Lookup(name, database string) (User, error) {
	u, err := LookupAccount(name)
	if err != nil {
		return User{}, fmt.Errorf("os_user %s: %w", name, err)
	}
	uid, errUID := strconv.Atoi(u.Uid)
	gid, errGID := strconv.Atoi(u.Gid)
	if errUID != nil || errGID != nil {
		return User{}, fmt.Errorf("os_user %s: ids %s and %s are not numbers", name, u.Uid, u.Gid)
	}
	found := User{Name: name, Home: u.HomeDir, UID: uid, GID: gid}
	switch {
	case uid == 0:
		return User{}, fmt.Errorf("os_user %s is root, and %s must not run as root; "+
			"name another user", name, database)
	case os.Geteuid() == uid:
		return found, nil
	case os.Geteuid() != 0:
		return User{}, fmt.Errorf("the agent runs as user %d and cannot run %s as %s; "+
			"run it as root or as %s", os.Geteuid(), database, name, name)
	}
	if err := found.loadGroups(func() ([]string, error) { return GroupIDs(u) }, u.GroupIds); err != nil {
		return User{}, fmt.Errorf("groups of os_user %s: %w", name, err)
	}
	return found, nil
}

// Dial connects to a socket as this user, so that a root agent passes peer authentication.
func (u User) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	if network != "unix" {
		return socket.Dial(ctx, network, address)
	}
	err = u.Do(func() error {
		conn, err = socket.Dial(ctx, network, address)
		return err
	})
	return conn, err
}

// Do runs work on a thread that has this user's identity, so that the kernel applies the user's permissions and not
// the agent's. Goroutines that work starts do not have that identity.
func (u User) Do(work func() error) error {
	if u.Credential == nil {
		return work()
	}
	result := make(chan error, 1)
	go func() {
		// A thread whose identity cannot be restored stays locked, and ends with this goroutine.
		runtime.LockOSThread()
		gid := os.Getegid()
		groups, err := unix.Getgroups()
		if err == nil {
			err = unix.Setgroups(u.groupIDs()) // Unlike the function of package syscall, it changes this thread only.
		}
		if err == nil {
			err = setThreadIdentity(u.UID, u.GID)
		}
		if err != nil {
			result <- fmt.Errorf("act as %s: %w", u.Name, err)
			return
		}
		err = work()
		if setThreadIdentity(0, gid) == nil && unix.Setgroups(groups) == nil {
			runtime.UnlockOSThread()
		}
		result <- err
	}()
	return <-result
}

func (u User) groupIDs() []int {
	known := CurrentCredential(u).Groups
	groups := make([]int, len(known))
	for i, g := range known {
		groups[i] = int(g)
	}
	return groups
}

// setThreadIdentity sets the effective user and group of the calling thread only. The functions of package
// syscall would change all threads. The group goes first while the user may still change it.
func setThreadIdentity(uid, gid int) error {
	const same = ^uintptr(0)
	set := []func() syscall.Errno{
		func() syscall.Errno {
			_, _, errno := syscall.RawSyscall(syscall.SYS_SETRESGID, same, uintptr(gid), same)
			return errno
		},
		func() syscall.Errno {
			_, _, errno := syscall.RawSyscall(syscall.SYS_SETRESUID, same, uintptr(uid), same)
			return errno
		},
	}
	if uid == 0 {
		slices.Reverse(set)
	}
	for _, call := range set {
		if errno := call(); errno != 0 {
			return errno
		}
	}
	return nil
}

package dbuser

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file looks up OS users in the system's name service. Without cgo, package os/user reads only /etc/passwd
// and /etc/group, and so misses the accounts and groups of LDAP, SSSD and systemd.

// lookupTimeout bounds a query to a directory server. systemd allows the agent ten seconds to start.
const lookupTimeout = 3 * time.Second

// LookupAccount finds a user by name.
func LookupAccount(name string) (*user.User, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return queryUser(name, err)
	}
	return u, nil
}

// LookupAccountID finds a user by number.
func LookupAccountID(uid int) (*user.User, error) {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return queryUser(strconv.Itoa(uid), err)
	}
	return u, nil
}

// queryUser returns unknown if the name service has no such user either.
func queryUser(key string, unknown error) (*user.User, error) {
	const statusNotFound = 2
	line, err := run("getent", "passwd", "--", key)
	exit, exited := errors.AsType[*exec.ExitError](err)
	fields := strings.Split(line, ":")
	switch {
	case exited && exit.ExitCode() == statusNotFound, errors.Is(err, exec.ErrNotFound):
		return nil, unknown
	case err != nil:
		return nil, fmt.Errorf("getent passwd %s: %w", key, err)
	case len(fields) != 7:
		return nil, fmt.Errorf("getent passwd %s: the result is not one passwd entry", key)
	}
	return &user.User{Username: fields[0], Uid: fields[2], Gid: fields[3], Name: fields[4], HomeDir: fields[5]}, nil
}

// GroupIDs returns a user's groups. While the name service fails, it returns only those of /etc/group, so that an
// outage of a directory server does not keep a database down.
func GroupIDs(u *user.User) ([]string, error) {
	listed, err := run("id", "-G", "--", u.Username)
	if groups := strings.Fields(listed); err == nil && slices.Contains(groups, u.Gid) {
		return groups, nil
	}
	return u.GroupIds()
}

func run(program string, args ...string) (string, error) {
	var out bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout = &out
	cmd.WaitDelay = time.Second
	if err := cmd.Start(); err != nil {
		return "", err
	}
	timer := time.AfterFunc(lookupTimeout, func() { _ = cmd.Process.Kill() })
	err := cmd.Wait()
	if !timer.Stop() && err != nil {
		return "", fmt.Errorf("the name service did not respond within %v", lookupTimeout)
	}
	return strings.TrimSpace(out.String()), err
}

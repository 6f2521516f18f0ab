//go:build linux

package dbuser

import (
	"strconv"
	"syscall"
	"time"
)

// groupsTimeout is how long Lookup waits for a directory server. A restarted agent must renew its predecessor's lease,
// and "fence at-end" opens the engine when the lease has already expired.
const groupsTimeout = 200 * time.Millisecond

// lateCredential is the result of a slow lookup of a user's groups.
type lateCredential struct {
	done       chan struct{} // closed when the other fields are set
	credential *syscall.Credential
	err        error
}

// loadGroups sets u.Credential. If listAll is slow, it continues in the background, and listLocal serves meanwhile.
func (u *User) loadGroups(listAll, listLocal func() ([]string, error)) (err error) {
	uid := uint32(u.UID)
	gid := uint32(u.GID)
	build := func(list func() ([]string, error)) (*syscall.Credential, error) {
		groups, err := list()
		c := &syscall.Credential{Uid: uid, Gid: gid}
		for _, g := range groups {
			if id, err := strconv.ParseUint(g, 10, 32); err == nil {
				c.Groups = append(c.Groups, uint32(id))
			}
		}
		return c, err
	}
	all := &lateCredential{done: make(chan struct{})}
	go func() {
		defer close(all.done)
		all.credential, all.err = build(listAll)
	}()
	select {
	case <-all.done:
		u.Credential = all.credential
		err = all.err
	case <-time.After(groupsTimeout):
		u.late = all
		u.Credential, err = build(listLocal)
	}
	return err
}

// CurrentCredential returns u.Credential with the groups that are known by now.
func CurrentCredential(u User) *syscall.Credential {
	if u.late != nil {
		select {
		case <-u.late.done:
			if u.late.err == nil {
				return u.late.credential
			}
		default:
		}
	}
	return u.Credential
}

// AwaitCredential is CurrentCredential for a server, which keeps its groups for as long as it runs. It waits only in
// the few seconds after Lookup that a directory server gets to answer.
func AwaitCredential(u User) *syscall.Credential {
	if u.late != nil {
		<-u.late.done
	}
	return CurrentCredential(u)
}

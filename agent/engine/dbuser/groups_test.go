//go:build linux

package dbuser

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowDirectoryServerDelaysOnlyAServerStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration][]int{0: {500, 501}, 3 * time.Second: {500}} {
			u, began := User{UID: 500, GID: 500}, time.Now()
			err := u.loadGroups(func() ([]string, error) {
				time.Sleep(delay)
				return []string{"500", "501"}, nil
			}, func() ([]string, error) { return []string{"500"}, nil })
			if got := u.groupIDs(); err != nil || !slices.Equal(got, want) || time.Since(began) > groupsTimeout {
				t.Errorf("got groups %v, %v after %v; want %v", got, err, time.Since(began), want)
			}
			if got := AwaitCredential(u).Groups; !slices.Equal(got, []uint32{500, 501}) || len(u.groupIDs()) != 2 {
				t.Errorf("a server gets groups %v, and later work %v", got, u.groupIDs())
			}
		}
	})
}

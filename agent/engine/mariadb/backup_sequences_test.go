//go:build linux

package mariadb

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// TestCloneHasSequences draws once from one sequence after the other while the backup blocks commits.
func TestCloneHasSequences(t *testing.T) {
	t.Parallel()
	const sequences = 60
	a, b := newLonePrimary(t)
	a.mustRelease()
	statements := []string{"create database shop", "create table shop.t (n serial)"}
	for n := range sequences {
		statements = append(statements, fmt.Sprintf("create sequence shop.`s?%d` %s", n,
			[]string{"", "maxvalue 999", "increment -2", "maxvalue 9 cycle", "nocache"}[n%5]))
	}
	a.mustExec(statements...)
	ctx, cloned := timeoutContext(t, eventTimeout), make(chan struct{})
	var clients sync.WaitGroup
	repeat := func(step func(*sqlconn.Session) error) {
		s := a.openClient("")
		clients.Go(func() {
			defer s.Close()
			for {
				select {
				case <-cloned:
					return
				case <-time.After(10 * time.Millisecond):
					if err := step(s); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	repeat(func(s *sqlconn.Session) error { return s.ExecAll(ctx, "insert into shop.t values ()") })
	next := 0
	repeat(func(s *sqlconn.Session) error {
		all, err := s.ProcessList(ctx)
		if err != nil || next == sequences || !slices.ContainsFunc(all, sqlconn.Row.WaitsForBackup) {
			return err
		}
		next++
		return s.ExecAll(ctx, "set autocommit = 0", fmt.Sprintf("do nextval(shop.`s?%d`)", next-1))
	})
	b.becomeMirror(a)
	close(cloned)
	clients.Wait()
	b.awaitPosition(a)
	want, err := a.readSequences(ctx)
	check(t, err)
	if got, err := b.readSequences(ctx); err != nil || len(got) != sequences || !slices.Equal(got, want) {
		t.Errorf("after %d draws, the clone has %v (%v), want %v", next, got, err, want)
	}
}

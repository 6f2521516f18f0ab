//go:build long

package lab

import (
	"testing"

	"golang.org/x/sys/unix"
)

// The fake's instance keeps running while one of its databases can no longer write its transaction log. With real
// agents, the primary must step down and the mirror take over.
func TestSQLServerLogDiskFails(t *testing.T) {
	l, ctx := startLab(t, Spec{Options: Options{Engine: "sqlserver-mirroring", Namespaces: true}}), t.Context()
	primary, mirror, clients := l.Pair.Hosts[0], l.Pair.Hosts[1], startWriters(t, l)
	pid, err := primary.engine.serverPID()
	must(t, err)
	must(t, unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 1, Max: 1}, nil))
	if err := primary.engine.(*sqlserverKit).exec(ctx, "CREATE TABLE xds.dbo.t (v int)"); err == nil {
		t.Fatal("a commit succeeded on a failed log disk")
	}
	awaitCommit(t, clients, mirror)
	awaitHealthy(t, l)
	must(t, clients.Check(ctx).Err())
}

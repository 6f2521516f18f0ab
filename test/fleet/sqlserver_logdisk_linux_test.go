package fleet

import (
	"context"
	"flag"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/clock"
)

var failLogDisk = flag.Bool("fail-log-disk", false, "run TestSQLServerLogDiskFails")

// The fake's instance keeps running while one of its databases can no longer write its transaction log. With real
// agents, the primary must step down and the mirror take over.
func TestSQLServerLogDiskFails(t *testing.T) {
	if !*failLogDisk {
		t.Skip("it builds and runs a fleet of its own: set -fail-log-disk")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	f, err := Start(ctx, Options{Engine: "sqlserver-mirroring", Pairs: []string{"pool"}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	primary, mirror, err := f.Pairs[0].Primary()
	if err != nil {
		t.Fatal(err)
	}
	pid, err := primary.engine.serverPID()
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 1, Max: 1}, nil); err != nil {
		t.Fatal(err)
	}
	if err := primary.engine.(*sqlserverKit).exec(ctx, "CREATE TABLE xds.dbo.t (v int)"); err == nil {
		t.Fatal("a commit succeeded on a failed log disk")
	}
	for !mirror.Probe("/primary") {
		if _ = clock.Sleep(ctx, 100*time.Millisecond); ctx.Err() != nil {
			t.Fatalf("no failover:\n%s\n%s", primary.Logs(30), mirror.Logs(30))
		}
	}
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil {
		t.Fatalf("%v\n%s", err, primary.Logs(30))
	}
}

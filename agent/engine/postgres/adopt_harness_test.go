//go:build linux

package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/postgrestest"
	"github.com/witnessd/witnessd/test/testenv"
)

// debian is a cluster created and run by Debian's tools, with a typical administrator's configuration.
type debian struct {
	*host
	version, cluster string
	etc              string
}

// newDebian creates and starts a uniquely named cluster with pg_createcluster.
func newDebian(t *testing.T, base, name string, settings string, initArgs ...string) *debian {
	t.Helper()
	need.Root(t, "pg_createcluster")
	bin := postgrestest.Require(t)
	if !strings.HasPrefix(bin, "/usr/lib/postgresql/") {
		if os.Getenv(postgrestest.MajorVariable) != "" {
			t.Skip(need.OtherTier + ": Debian's tools find only the installed version, not unpacked ones")
		}
		need.Found(t, fmt.Errorf("PostgreSQL from Debian's package, not the one in %s", bin))
	}
	d := &debian{version: filepath.Base(filepath.Dir(bin)),
		cluster: filepath.Base(testbed.dir) + strings.ToLower(rand.Text()[:4])}
	d.etc = filepath.Join("/etc/postgresql", d.version, d.cluster)
	dir := filepath.Join(base, name)
	check(t, postgrestest.OwnDir(dir, "postgres"))
	listen := testenv.AddressFor(t)
	_, port, _ := strings.Cut(listen, ":")
	t.Cleanup(func() {
		if out, err := exec.Command("pg_dropcluster", d.version, d.cluster).CombinedOutput(); err != nil {
			t.Errorf("pg_dropcluster: %v: %s", err, out)
		}
		_ = os.RemoveAll(d.etc)
	})
	args := append([]string{"-d", filepath.Join(dir, "data"), "--socketdir", dir, "-l", filepath.Join(dir, "log"),
		"-p", port, "--start-conf", "manual", d.version, d.cluster, "--", "--wal-segsize=1", "--no-sync"}, initArgs...)
	runTool(t, "pg_createcluster", args...)
	check(t, appendText(d.etc+"/postgresql.conf", "dynamic_shared_memory_type = mmap\n"))
	if settings != "" {
		check(t, os.WriteFile(d.etc+"/conf.d/site.conf", []byte(settings), 0o644))
	}
	hba, err := os.ReadFile(d.etc + "/pg_hba.conf")
	check(t, err)
	check(t, os.WriteFile(d.etc+"/pg_hba.conf", append([]byte("host postgres postgres 127.0.0.1/32 trust\n"+
		"host replication,postgres witness_replication 127.0.0.1/32 scram-sha-256\n"), hba...), 0o640))
	passfile := filepath.Join(base, name+".pass")
	check(t, os.WriteFile(passfile, []byte("*:*:*:witness_replication:secret\n"), 0o600))
	runTool(t, "chown", "postgres:", passfile)
	d.ctl(t, "start")
	d.host = newHost(t, base, name, func(c *Config) {
		c.ConfigFile, c.Listen = d.etc+"/postgresql.conf", listen
		c.LogFile = filepath.Join(dir, "log")
		c.ReplicationPassfile = passfile
	})
	return d
}

func (d *debian) ctl(t *testing.T, what string) {
	t.Helper()
	runTool(t, "pg_ctlcluster", d.version, d.cluster, what)
}

// runTool runs a program whose children may keep its output open.
func runTool(t *testing.T, name string, args ...string) {
	t.Helper()
	out, err := os.CreateTemp(t.TempDir(), "out")
	check(t, err)
	defer out.Close()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = out, out, "/"
	if err := cmd.Run(); err != nil {
		text, _ := os.ReadFile(out.Name())
		t.Fatalf("%s %v: %v: %s", name, args, err, text)
	}
}

func appendText(name, text string) error {
	f, err := os.OpenFile(name, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// readFiles returns all files below a directory, with their contents.
func readFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	found := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		text, err := os.ReadFile(path)
		found[strings.TrimPrefix(path, dir+"/")] = string(text)
		return err
	}))
	return found
}

const replicationRole = `create role witness_replication login replication password 'secret';
	grant pg_checkpoint to witness_replication;
	grant execute on function pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
		pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) to witness_replication`

// createObjects creates the objects that a long-running server typically has.
func (d *debian) createObjects(t *testing.T, base string) {
	t.Helper()
	space := filepath.Join(base, "space")
	check(t, postgrestest.OwnDir(space, "postgres"))
	c := d.newClient()
	c.mustExec("create tablespace fast location '" + space + "'")
	for sql := range strings.SplitSeq(replicationRole, ";") {
		c.mustExec(sql)
	}
	c.mustExec("create extension hstore")
	c.mustExec("create role app login")
	c.mustExec("create table t (n int) tablespace fast")
	c.mustExec("select pg_create_physical_replication_slot('archive', true)")
	if c.queryValue("show wal_level") == "logical" {
		c.mustExec("select pg_create_logical_replication_slot('warehouse', 'pgoutput')")
	}
}

// load inserts rows over one connection and counts the acknowledged ones.
type load struct {
	rows atomic.Int64
	gap  atomic.Int64 // longest wait for one row
	stop context.CancelFunc
	end  chan error
}

func (h *host) startLoad() *load {
	h.t.Helper()
	ctx, cancel := context.WithCancel(h.t.Context())
	l := &load{stop: cancel, end: make(chan error, 1)}
	c := h.newClient()
	go func() {
		for {
			began := time.Now()
			_, err := c.Exec(ctx, "insert into t values (1)").ReadAll()
			if err != nil {
				l.end <- err
				return
			}
			l.rows.Add(1)
			l.gap.Store(max(l.gap.Load(), int64(time.Since(began))))
		}
	}()
	h.t.Cleanup(cancel)
	return l
}

// awaitMore waits until the load has written more rows over the same connection.
func (l *load) awaitMore(t *testing.T) {
	t.Helper()
	from := l.rows.Load()
	eventually(t, "rows of the load", func() error {
		select {
		case err := <-l.end:
			t.Fatalf("the session was disconnected: %v", err)
		default:
		}
		if l.rows.Load() < from+20 {
			return errors.New("no rows")
		}
		return nil
	})
}

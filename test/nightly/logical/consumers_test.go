//go:build linux && long

package logical

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
)

const guide = "logical-replication.md"

// consumers is a pair with a subscriber and pg_recvlogical.
type consumers struct {
	*lab.GuideLab
	bin string // PostgreSQL's binaries
	dir string // the subscriber's data and socket, and pg_recvlogical's output
}

// startConsumers connects both consumers as the guide does. The first host is the primary.
func startConsumers(l *lab.GuideLab, bin string, hosts ...*lab.Host) *consumers {
	c := &consumers{GuideLab: l, bin: bin, dir: filepath.Join(l.Fleet.Dir(), "consumers")}
	var names, ports []string
	for _, h := range hosts {
		name, port, err := net.SplitHostPort(h.Database)
		c.Check(err)
		names, ports = append(names, name), append(ports, port)
	}
	local := strings.NewReplacer("db1,db2,db3", strings.Join(names, ","), "5432", strings.Join(ports, ","),
		"dbname=sales user=cdc", "dbname=postgres user=postgres")
	const table = "create table acknowledged (row bigint primary key)"
	c.Query(hosts[0], table+"; create publication orders for table acknowledged")

	c.Check(postgrestest.OwnDir(c.dir, postgrestest.OSUser()))
	c.Check(postgrestest.InitPrimary(c.Context(), postgrestest.Options{BinDir: bin, DataDir: c.dir + "/data"}))
	c.Check(os.WriteFile(c.dir+"/data/pg_hba.conf", []byte("local all all trust\n"), 0o600))
	c.startProgram("postgres -D data -k $PWD -c listen_addresses= -c fsync=off -c wal_retrieve_retry_interval=500ms")
	c.Await("the subscriber runs", func() error { _, err := c.querySubscriber(table); return err })
	_, err := c.querySubscriber(local.Replace(lab.GuideBlock(c.T, guide, "Connect a subscriber", "sql")))
	c.Check(err)

	c.Query(hosts[0], lab.GuideBlock(c.T, guide, "Connect a CDC client", "sql"))
	c.startProgram(local.Replace(lab.GuideBlock(c.T, guide, "Connect a CDC client", "sh")))
	return c
}

// startProgram runs one of PostgreSQL's programs as the database's user until the test ends.
func (c *consumers) startProgram(line string) {
	as := ""
	if os.Geteuid() == 0 {
		as = fmt.Sprintf("setpriv --reuid %[1]s --regid %[1]s --clear-groups ", postgrestest.OSUser())
	}
	var output strings.Builder
	cmd := exec.CommandContext(c.Context(), "sh", "-c", "exec "+as+c.bin+"/"+line)
	cmd.Dir, cmd.Env, cmd.Stderr = c.dir, []string{"PATH=/usr/bin:/bin"}, &output
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGINT) }
	c.Check(cmd.Start())
	c.Cleanup(func() {
		if err := cmd.Wait(); c.Failed() {
			c.Logf("%s: %v\n%s", line, err, output.String()[max(0, output.Len()-2000):])
		}
	})
}

func (c *consumers) querySubscriber(sql string) (string, error) {
	out, err := exec.CommandContext(c.Context(), c.bin+"/psql", "-XAt", "-h", c.dir, "-U", "postgres", "-c", sql).
		CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return string(out), nil
}

// readRows returns the rows that each consumer has received.
func (c *consumers) readRows() map[string]map[int64]bool {
	parse := func(text, pattern string) map[int64]bool {
		rows := map[int64]bool{}
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			row, err := strconv.ParseInt(match[1], 10, 64)
			c.Check(err)
			rows[row] = true
		}
		return rows
	}
	table, err := c.querySubscriber("select row from acknowledged")
	c.Check(err)
	changes, _ := os.ReadFile(c.dir + "/changes.txt") // It is missing before the first connection.
	return map[string]map[int64]bool{
		"the subscriber": parse(table, `(.+)\n`), "pg_recvlogical": parse(string(changes), `"row"\[bigint\]:(.+)\n`),
	}
}

// awaitRows waits until both consumers have every row that the primary has now.
func (c *consumers) awaitRows(primary *lab.Host) {
	c.Helper()
	want, err := primary.Rows(c.Context())
	c.Check(err)
	c.Await(fmt.Sprintf("the consumers have the %d rows of %s", len(want), primary.Name), func() error {
		for name, got := range c.readRows() {
			for row := range want {
				if !got[row] {
					return fmt.Errorf("%s lacks row %d", name, row)
				}
			}
		}
		return nil
	})
}

// checkSameRows fails unless both consumers end up with exactly the rows of an idle primary.
func (c *consumers) checkSameRows(primary *lab.Host) {
	c.Helper()
	c.awaitRows(primary)
	want, err := primary.Rows(c.Context())
	c.Check(err)
	for name, got := range c.readRows() {
		if !maps.Equal(got, want) {
			c.Errorf("%s has %d rows, and the primary %d", name, len(got), len(want))
		}
	}
}

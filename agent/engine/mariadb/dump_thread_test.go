//go:build linux

package mariadb

import (
	"net"
	"strconv"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

// TestMirrorReplacesStalledConnection checks that a mirror need not wait for a connection to its former address.
func TestMirrorReplacesStalledConnection(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustRelease()
	b.mustExec("stop slave io_thread")
	a.mustExec("set global net_write_timeout = 3600", "create table shop.large (body longtext)")
	for range 40 { // more than the sockets buffer
		a.mustExec("insert into shop.large values (repeat('x', 1000000))")
	}
	// A reader with the mirror's ID, whose output nobody reads, stands for the earlier connection.
	host, port, _ := net.SplitHostPort(a.asPeer().Address)
	reader, err := a.inst.Command(t.Context(), instance.BinlogProgram, "--no-defaults", "--read-from-remote-server",
		"--stop-never", "--stop-never-slave-server-id="+b.queryValue("select @@global.server_id"), "--host="+host,
		"--port="+port, "--user="+a.cfg.ReplicationUser, "--password="+a.Password(""), "witness-bin.000001")
	check(t, err)
	_, err = reader.StdoutPipe()
	check(t, err)
	check(t, reader.Start())
	t.Cleanup(func() { _ = reader.Wait() })
	eventually(t, "the reader stalls", func() error {
		return atLeast(len(a.findSession(func(r sqlconn.Row) bool {
			seconds, _ := strconv.Atoi(r["time"])
			return r["state"] == "Writing to net" && seconds >= 2
		})), 1)
	})
	b.mustExec("start slave io_thread")
	a.awaitState("the mirror has caught up", func(s engine.State) bool {
		return s.Mirror.Attached && s.Mirror.Flushed.Offset >= s.Position.Offset
	})
}

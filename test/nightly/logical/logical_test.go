//go:build linux && long

package logical

import (
	"cmp"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/postgrestest"
)

const copiesSQL = "select count(*) from pg_replication_slots where synced and not temporary and wal_status <> 'lost'"

// TestConsumersFollowThePrimary takes a subscriber and pg_recvlogical through every change of roles.
func TestConsumersFollowThePrimary(t *testing.T) {
	version := cmp.Or(os.Getenv(postgrestest.MajorVariable), "17")
	bin := postgrestest.RequireMajor(t, version)
	settings := map[string]string{}
	for line := range strings.SplitSeq(lab.GuideBlock(t, guide, "Prepare the hosts", "ini"), "\n") {
		name, value, _ := strings.Cut(line, " = ")
		settings[name] = value
	}
	l := lab.StartGuide(t, "postgres", lab.Spec{
		Version: version, Setup: lab.Setup{Settings: settings},
		Hosts: []lab.HostSpec{{Name: "db1"}, {Name: "db2"}, {Name: "spare", Unlisted: true}},
	})
	a, b, spare := l.Pair.Hosts[0], l.Pair.Hosts[1], l.Fleet.Host("spare")
	c := startConsumers(l, bin, a, b, spare)
	c.StartWriters()
	c.refuseSwitchover(a, b)
	c.holdAndRelease(a, b)

	t.Log("switch over and back")
	for _, to := range []*lab.Host{b, a} {
		c.awaitCopies(to)
		c.Ctl("pair switchover sales")
		c.AwaitWrites(to)
		c.awaitRows(to)
	}

	t.Log("fail over and back")
	for _, hosts := range [][2]*lab.Host{{a, b}, {b, a}} {
		from, to := hosts[0], hosts[1]
		c.awaitCopies(to)
		from.Kill()
		c.AwaitWrites(to)
		c.awaitRows(to)
		c.Check(from.Start())
	}

	t.Log("a spare steps in, and takes over")
	c.AwaitArmed()
	c.Ctl("replica add sales --host spare=db --spare")
	c.AwaitValue(spare, copiesSQL, "2")
	c.Ctl("pair set sales --spare-after 5s")
	b.Kill()
	c.AwaitValue(a, "show synchronized_standby_slots",
		c.Query(spare, "show primary_slot_name"))
	c.awaitCopies(spare)
	a.Kill()
	c.AwaitValue(spare, "select pg_is_in_recovery()", "f")
	c.Query(spare, "insert into acknowledged values (-2)")
	c.Verify(spare)
	c.checkSameRows(spare)
}

// awaitCopies waits until the pair is armed and reports no missing copy, which must be true of its mirror.
func (c *consumers) awaitCopies(mirror *lab.Host) {
	c.Helper()
	c.AwaitArmed()
	c.AwaitReport("logical_slot_not_synchronized", false)
	if n := c.Query(mirror, copiesSQL); n != "2" {
		c.Fatalf("no warning, but %s has %s usable slots", mirror.Name, n)
	}
}

// refuseSwitchover checks that a failover slot without a copy stops a switchover.
func (c *consumers) refuseSwitchover(primary, mirror *lab.Host) {
	c.Query(mirror, "select pg_create_logical_replication_slot('taken', 'pgoutput')")
	c.Query(primary, "select pg_create_logical_replication_slot('taken', 'pgoutput', failover => true)")
	c.AwaitReport("own slot taken", true)
	out, err := c.Fleet.Ctl(c.Context(), "pair", "switchover", lab.PairName)
	if err == nil || !strings.Contains(out, "--accept-discard") {
		c.Fatalf("a switchover that would lose a slot: %v\n%s", err, out)
	}
	c.Query(primary, "select pg_drop_replication_slot('taken')")
	c.Query(mirror, "select pg_drop_replication_slot('taken')")
}

// holdAndRelease checks that no consumer receives a row that the mirror lacks until commits are released. Strict mode
// lets the test choose that moment.
func (c *consumers) holdAndRelease(primary, mirror *lab.Host) {
	c.Ctl("pair set sales --strict")
	c.awaitRows(primary)
	c.AwaitArmed()
	receiver, err := strconv.Atoi(c.Query(mirror, "select pid from pg_stat_wal_receiver"))
	c.Check(err)
	c.Check(syscall.Kill(receiver, syscall.SIGSTOP))
	c.Query(primary, "set synchronous_commit = local; insert into acknowledged values (-1)")
	// The slot is inactive once the mirror has timed out.
	c.AwaitValue(primary,
		"select count(*) from pg_replication_slots where slot_type = 'physical' and active", "0")
	for name, rows := range c.readRows() {
		if rows[-1] {
			c.Errorf("%s is ahead of the mirror", name)
		}
	}
	c.Ctl("pair set sales --strict=false")
	c.AwaitWrites(primary)
	c.awaitRows(primary)
	c.Check(syscall.Kill(receiver, syscall.SIGCONT))
}

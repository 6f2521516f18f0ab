package action

import (
	"slices"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// The pair subscribes to a table of another server, with the defaults of CREATE SUBSCRIPTION. That permits no loss: in
// the end, the primary must have every row that was published.

const (
	feedTable = "create table feed (n int primary key)"
	// publishSQL commits the rows 1, 2, 3 and so on, until the table stop has a row.
	publishSQL = `do $$ declare n int := 0; begin
		while not exists (select from stop) loop
			n := n + 1; insert into feed values (n); commit; perform pg_sleep(0.02);
		end loop; end $$`
	feedSQL = "select coalesce(max(n), 0), count(*) from feed"
)

// subscription is a publisher that writes.
type subscription struct {
	*lab.Publisher
	published chan error // receives the result of publishSQL
}

// subscriptionStates has no Form: the step is drawn with the lab, so that faults and commands follow it.
func subscriptionStates() []Action {
	return []Action{{Name: "subscribe", Start: subscribe, Can: func(c *Call) bool {
		return c.subscription == nil && c.Config.Releases == nil // Earlier releases leave the default alone.
	}}}
}

func subscribe(c *Call) {
	publisher, err := c.Lab.StartPublisher(c.Ctx)
	if c.Must(err); err != nil {
		return
	}
	c.Retry("the publisher runs", func() error {
		_, err := publisher.Query(c.Ctx, feedTable+"; create table stop (); create publication feed for table feed")
		return err
	})
	s := &subscription{Publisher: publisher, published: make(chan error, 1)}
	go func() {
		_, err := publisher.Query(c.Ctx, publishSQL)
		s.published <- err
	}()
	primary := c.resolve("primary").Hosts[0]
	_, err = primary.Administer(c.Ctx, feedTable,
		"create subscription feed connection '"+publisher.Conninfo+"' publication feed")
	c.Must(err)
	c.Retry("the subscription has copied its table", func() error {
		rows, err := primary.Administer(c.Ctx, "select 1 from pg_subscription_rel where srsubstate = 'r'")
		return testenv.Want(len(rows) > 0, "the table is not ready (error: %v)", err)
	})
	c.subscription = s
}

// checkSubscription stops the publisher's writes, and compares its rows with the primary's. A run that may lose the
// clients' commits may lose these rows too, but the subscription must still go on.
func (r *Run) checkSubscription(permits []check.Permit) {
	s := r.subscription
	if s == nil || r.Ctx.Err() != nil {
		return
	}
	_, err := s.Query(r.Ctx, "insert into stop default values")
	if r.Must(err); err != nil {
		return
	}
	r.Must(<-s.published)
	last, err := s.Query(r.Ctx, "insert into feed select max(n) + 1 from feed returning n")
	r.Must(err)
	var count string
	r.Retry("the subscription has the publisher's last row", func() error {
		rows, err := r.resolve("primary").Hosts[0].Administer(r.Ctx, feedSQL)
		if err != nil {
			return err
		}
		count = rows[0][1]
		return testenv.Want(rows[0][0] == last, "its last row is %s, want %s", rows[0][0], last)
	})
	r.Logf("the subscription has %s of %s rows", count, last)
	mayLose := len(permits) > 0 || slices.ContainsFunc(r.calls, func(c *Call) bool {
		return c.Loss != nil && !c.wasRefused()
	})
	r.Expect(check.Safety, count == last || mayLose, "the subscription has only %s of %s rows", count, last)
}

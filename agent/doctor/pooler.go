package doctor

import (
	"context"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/pooler"
)

// checkPoolers checks that this host can control the PgBouncers in front of an instance.
func checkPoolers(ctx context.Context, i config.Instance) []Finding {
	var found []Finding
	for _, console := range i.PgBouncer.Consoles {
		f := Finding{Check: "PgBouncer of " + i.Name, Result: Good, Detail: "answers at " + pooler.ConsoleAddress(console)}
		ctx, cancel := context.WithTimeout(ctx, peerTimeout)
		if err := i.PgBouncer.Check(ctx, console); err != nil {
			f = f.withWarning(engine.OneLine(err.Error()), "let this host log in as one of PgBouncer's admin_users, or fix "+
				"pgbouncer.consoles and databases; until then a switchover disconnects its clients")
		}
		cancel()
		found = append(found, f)
	}
	return found
}

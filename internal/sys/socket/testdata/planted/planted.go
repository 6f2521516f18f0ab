// Package planted has what TestEveryConnection must find.
package planted

import (
	"net"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/internal/sys/socket"
)

type thing struct{}

func plain() { _ = new(net.Dialer) }

func (*thing) library() { _, _ = pgconn.ParseConfig("") }

func (thing) good() {
	c, _ := pgconn.ParseConfig("")
	c.DialFunc = socket.Dial
}

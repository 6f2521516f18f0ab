//go:build linux || darwin

package playground

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/demo/kv"
)

// database is what the playground needs of an engine, apart from what the agent does.
type database interface {
	// config returns the engine's section of the agent's configuration.
	config(h *machine) object
	// create prepares the hosts of a pair, and creates an empty database on the first.
	create(ctx context.Context, hosts []*machine) error
	// findServer returns the PID of the running server.
	findServer(ctx context.Context, h *machine) (int, error)
	connect(ctx context.Context, h *machine) (session, error)
	// clientCommand returns a shell command with which the user can connect.
	clientCommand(h *machine) string
}

// session is a connection to the database of one host.
type session interface {
	// insert returns nil only if the commit was acknowledged. The session remains usable after errReadOnly.
	insert(ctx context.Context, row int) error
	readRows(ctx context.Context) (map[int]bool, error)
	close()
}

var errReadOnly = errors.New("the database does not accept writes")

// builtin is the database of the demo engine.
type builtin struct{ program string }

func (b builtin) config(h *machine) object {
	return object{"program": b.program, "data_dir": h.path("data"), "listen": h.service}
}

func (builtin) create(_ context.Context, hosts []*machine) error {
	_, err := kv.Init(hosts[0].path("data"))
	return err
}

func (builtin) findServer(ctx context.Context, h *machine) (int, error) {
	status, err := kv.SendOrder(ctx, h.path("data", kv.SocketFile), kv.Order{})
	return status.PID, err
}

func (builtin) clientCommand(h *machine) string {
	return fmt.Sprintf("nc %s %d", h.service.Addr(), h.service.Port())
}

func (builtin) connect(ctx context.Context, h *machine) (session, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", h.service.String())
	if err != nil {
		return nil, err
	}
	return builtinSession{conn, bufio.NewScanner(conn)}, nil
}

type builtinSession struct {
	conn  net.Conn
	lines *bufio.Scanner
}

func (s builtinSession) close() { _ = s.conn.Close() }

// request sends a line, and returns the lines of the response before the terminator.
func (s builtinSession) request(ctx context.Context, line, terminator string) (response []string, err error) {
	defer context.AfterFunc(ctx, s.close)()
	if _, err := fmt.Fprintln(s.conn, line); err != nil {
		return nil, err
	}
	for s.lines.Scan() {
		switch text := s.lines.Text(); {
		case text == terminator:
			return response, nil
		case strings.HasPrefix(text, "ERR readonly"):
			return nil, errReadOnly
		case strings.HasPrefix(text, "ERR"):
			return nil, errors.New(text)
		default:
			response = append(response, text)
		}
	}
	return nil, cmp.Or(s.lines.Err(), io.ErrUnexpectedEOF)
}

func (s builtinSession) insert(ctx context.Context, row int) error {
	_, err := s.request(ctx, fmt.Sprintf("SET writer.%d written", row), "OK")
	return err
}

func (s builtinSession) readRows(ctx context.Context) (map[int]bool, error) {
	keys, err := s.request(ctx, "KEYS", "END")
	rows := map[int]bool{}
	for _, key := range keys {
		if row, err := strconv.Atoi(strings.TrimPrefix(key, "KEY writer.")); err == nil { // else the key is the user's
			rows[row] = true
		}
	}
	return rows, err
}

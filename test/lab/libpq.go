package lab

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/workload"
)

// openSession has no timeout once the socket is open, because a frozen server may resume.
func (k *postgresKit) openSession(ctx context.Context, c *Client) (workload.Session, error) {
	if c.Libpq {
		return connectLibpq(ctx, c.outside, c.To...)
	}
	from := c.outside
	if c.Place.On != nil {
		from = c.Place.On.space
	}
	config, err := postgresConfig(from, c.To...)
	if err != nil {
		return nil, err
	}
	if len(c.To) > 1 {
		config.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
		config.ConnectTimeout = multiHostTimeout
	}
	config.User = workload.PostgresUser
	return workload.ConnectPostgres(ctx, config)
}

// libpqConn is a psql process that reads statements from stdin.
type libpqConn struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	lines  *bufio.Scanner
	stderr bytes.Buffer // read only after the process has exited
}

// answered is the prefix of the line that ends a response.
const answered = "-- "

// libpqURL returns the connection URL that an application would use.
func libpqURL(addresses []string, more string) string {
	return fmt.Sprintf("postgresql://postgres@%s/postgres?target_session_attrs=read-write&connect_timeout=%d"+
		"&sslmode=disable&gssencmode=disable%s", strings.Join(addresses, ","), int(multiHostTimeout.Seconds()), more)
}

func connectLibpq(ctx context.Context, from *namespace, addresses ...string) (workload.Session, error) {
	url := libpqURL(addresses, "&user="+workload.PostgresUser)
	t := &libpqConn{cmd: exec.CommandContext(ctx, "psql", "-X", "-A", "-t", "-q", "-w", "-d", url)}
	t.cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
	t.cmd.Stderr = &t.stderr
	out, err := t.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if t.input, err = t.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	t.lines = bufio.NewScanner(out)
	if err := from.runInside(t.cmd.Start); err != nil {
		return nil, fmt.Errorf("start psql: %w", err)
	}
	// psql reads this only when it is connected.
	if _, err := t.roundTrip(""); err != nil {
		return nil, err
	}
	return t, nil
}

// Query escapes the semicolons, or psql would send each statement by itself.
func (t *libpqConn) Query(_ context.Context, sql string) ([][]string, error) {
	row, err := t.roundTrip(strings.ReplaceAll(sql, ";", `\;`) + ";\n")
	return [][]string{strings.Split(row, "|")}, err
}

// Cancel is not supported, because an interrupt would end psql's script.
func (t *libpqConn) Cancel(context.Context) error { return errors.ErrUnsupported }

// roundTrip writes a command and reads the response. The process dies with its context, which ends the wait.
func (t *libpqConn) roundTrip(command string) (string, error) {
	if _, err := io.WriteString(t.input, command+"\\echo '--' :ERROR :SQLSTATE\n"); err != nil {
		return "", t.exitError()
	}
	var row []string
	for t.lines.Scan() {
		state, last := strings.CutPrefix(t.lines.Text(), answered)
		switch {
		case !last:
			row = append(row, t.lines.Text())
		case state == "true "+workload.PostgresReadOnly:
			return "", workload.ErrReadOnly
		case strings.HasPrefix(state, "true"):
			return "", fmt.Errorf("psql reports an error: %s", state)
		case len(row) > 1:
			return "", fmt.Errorf("psql answered with %d rows", len(row))
		default:
			return strings.Join(row, ""), nil
		}
	}
	return "", t.exitError()
}

// exitError reaps the process and returns its exit status and stderr.
func (t *libpqConn) exitError() error {
	_ = t.cmd.Process.Kill() // it may only have closed its input
	err := t.cmd.Wait()
	return fmt.Errorf("psql exited: %w: %s", err, strings.TrimSpace(t.stderr.String()))
}

func (t *libpqConn) Close() {
	_ = t.input.Close()
	_ = t.cmd.Process.Kill()
	_ = t.cmd.Wait() // it was killed, or has been reaped
}

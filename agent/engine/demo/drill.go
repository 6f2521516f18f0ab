package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.Driller = (*Engine)(nil)

// drillPrefix is the key prefix of a drill's rows.
const drillPrefix = "witness-drill."

// OpenDrill does nothing, because demodb has no tables.
func (e *Engine) OpenDrill(context.Context, string) error { return nil }

// DrillAt returns a client for the drill's rows at address.
func (e *Engine) DrillAt(address, drill string) engine.DrillTable {
	return &drillClient{address: address, prefix: drillPrefix + drill + "."}
}

type drillClient struct {
	address string
	prefix  string // of the keys
	conn    net.Conn
	answers *bufio.Scanner
}

func (c *drillClient) Close(context.Context) {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}

// sendRequest sends one line and returns the response lines before the terminator.
func (c *drillClient) sendRequest(
	ctx context.Context, question string, ends func(string) bool,
) (answer []string, err error) {
	if c.conn == nil {
		c.conn, err = (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", c.address)
		if err != nil {
			c.conn = nil
			return nil, err
		}
		c.answers = bufio.NewScanner(c.conn)
	}
	conn := c.conn
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err = fmt.Fprintln(conn, question); err == nil {
		for c.answers.Scan() {
			line := c.answers.Text()
			switch {
			case strings.HasPrefix(line, "ERR readonly"):
				return nil, engine.ErrNoPrimary
			case strings.HasPrefix(line, "ERR "):
				return nil, errors.New(line)
			case ends(line):
				return answer, nil
			}
			answer = append(answer, line)
		}
		err = errors.Join(errors.New("demodb closed the connection"), c.answers.Err())
	}
	c.Close(ctx)
	return nil, err
}

func (c *drillClient) setRow(ctx context.Context, row int64, value string) error {
	set := fmt.Sprintf("SET %s%d %s", c.prefix, row, value)
	_, err := c.sendRequest(ctx, set, func(line string) bool { return line == "OK" })
	return err
}

func (c *drillClient) Write(ctx context.Context, row int64) error {
	return c.setRow(ctx, row, "written")
}

func (c *drillClient) Rows(ctx context.Context) ([]int64, error) {
	keys, err := c.sendRequest(ctx, "KEYS", func(line string) bool { return line == "END" })
	var rows []int64
	for _, line := range keys {
		if text, ours := strings.CutPrefix(line, "KEY "+c.prefix); ours {
			if row, err := strconv.ParseInt(text, 10, 64); err == nil { // otherwise the key is not the drill's
				rows = append(rows, row)
			}
		}
	}
	return rows, err
}

// Drop deletes the rows one by one.
func (c *drillClient) Drop(ctx context.Context) error {
	rows, err := c.Rows(ctx)
	for _, row := range rows {
		if err == nil {
			err = c.setRow(ctx, row, "")
		}
	}
	return err
}

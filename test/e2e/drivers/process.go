package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/lab"
)

// process is a running client program. It reads one statement per line, connects if it has no connection, and prints
// "ok" with the first value of the result, or "error" with a message. After an error it drops its connection.
type process struct{ *lab.Program }

// startProcess starts a client, which is killed when ctx ends.
func startProcess(ctx context.Context, machine *lab.ClientMachine, command []string) (*process, error) {
	command = append([]string{"env", "PGUSER=app", "PGDATABASE=app"}, command...)
	p, err := lab.StartProgram(ctx, machine, os.Stderr, command...)
	return &process{p}, err
}

func (p *process) send(statement string) error {
	_, err := fmt.Fprintln(p.Input, statement)
	return err
}

// statementError is an error that the driver returned.
type statementError string

func (e statementError) Error() string { return string(e) }

// receive waits for the reply to the last statement.
func (p *process) receive(ctx context.Context) (string, error) {
	select {
	case <-ctx.Done():
		return "", fmt.Errorf("the client hangs: %w", ctx.Err())
	case reply, running := <-p.Lines:
		if !running {
			return "", fmt.Errorf("the client has exited: %w", io.ErrUnexpectedEOF)
		}
		if value, ok := strings.CutPrefix(reply, "ok"); ok {
			return strings.TrimSpace(value), nil
		}
		return "", statementError(reply)
	}
}

func (p *process) query(ctx context.Context, statement string) (string, error) {
	if err := p.send(statement); err != nil {
		return "", err
	}
	return p.receive(ctx)
}

// retry repeats a statement after each error of the driver, as an application would.
func (p *process) retry(ctx context.Context, statement string) error {
	for {
		_, err := p.query(ctx, statement)
		if !isStatementError(err) || clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

func isStatementError(err error) bool { return errors.As(err, new(statementError)) }

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// process is a running client program. It reads one statement per line, connects if it has no connection, and prints
// "ok" with the first value of the result, or "error" with a message. After an error it drops its connection.
type process struct {
	input   io.Writer
	replies chan string
}

// startProcess starts a client, which is killed when ctx ends.
func startProcess(ctx context.Context, machine *fleet.ClientMachine, command []string) (*process, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "PGUSER=app", "PGDATABASE=app"), os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := machine.Do(cmd.Start); err != nil {
		return nil, fmt.Errorf("start %s: %w", command[0], err)
	}
	p := &process{input: input, replies: make(chan string, 1)}
	go func() {
		defer close(p.replies)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			p.replies <- lines.Text()
		}
		_ = cmd.Wait() // receive reports the exit
	}()
	return p, nil
}

func (p *process) send(statement string) error {
	_, err := fmt.Fprintln(p.input, statement)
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
	case reply, running := <-p.replies:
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

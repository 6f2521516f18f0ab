//go:build linux || darwin

package playground

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
)

const prompt = "demo> "

// screen serializes the playground's output.
type screen struct {
	to      io.Writer
	onError func(error)

	mu        sync.Mutex
	prompting bool // the cursor is behind the prompt
}

func (s *screen) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeLocked(fmt.Sprintf(format, args...))
}

// notify prints a line that is not the response to a command. It erases nothing, because the user may be typing.
func (s *screen) notify(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := "* " + fmt.Sprintf(format, args...) + "\n"
	if s.prompting {
		text = "\n" + text + prompt
	}
	s.writeLocked(text)
}

func (s *screen) setPrompting(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prompting = on
	if on {
		s.writeLocked(prompt)
	}
}

func (s *screen) writeLocked(text string) {
	if _, err := io.WriteString(s.to, text); err != nil {
		s.onError(err)
	}
}

// errQuit is returned by the command quit and at the end of the input.
var errQuit = errors.New("quit")

func (p *playground) readCommands(ctx context.Context, in io.Reader) error {
	if p.Interactive {
		return p.runPrompt(ctx, bufio.NewScanner(in))
	}
	return p.runScript(ctx, bufio.NewScanner(in))
}

func (p *playground) runPrompt(ctx context.Context, lines *bufio.Scanner) error {
	p.out.printf("\n%s\n\n", `Try "crash db1", "lose db4", "pair list", "start db4", "help" and "quit".`)
	for {
		p.out.setPrompting(true)
		line, err := readLine(ctx, lines)
		p.out.setPrompting(false)
		if err != nil {
			p.out.printf("\n")
			if errors.Is(err, errQuit) || errors.Is(err, context.Canceled) {
				return nil
			}
			return err
		}
		running, cancel := context.WithCancel(ctx)
		p.interrupt.Store(&cancel)
		err = p.execute(running, line)
		p.interrupt.Store(nil)
		cancel()
		if errors.Is(err, errQuit) {
			return nil
		}
		p.printError(err)
	}
}

// runScript continues after a command has failed, because a refusal may be what the script is meant to show.
func (p *playground) runScript(ctx context.Context, lines *bufio.Scanner) error {
	var firstFailure error
	for number := 1; ; number++ {
		line, err := readLine(ctx, lines)
		if err != nil && !errors.Is(err, errQuit) {
			return fmt.Errorf("read line %d: %w", number, err)
		}
		if line != "" {
			err = p.echoAndExecute(ctx, line)
		}
		if errors.Is(err, errQuit) {
			p.out.printf("\n")
			return cmp.Or(p.showWriters(ctx, nil), firstFailure)
		}
		p.printError(err)
		if err != nil && firstFailure == nil {
			firstFailure = fmt.Errorf("line %d (%s): %w", number, line, err)
		}
	}
}

func (p *playground) echoAndExecute(ctx context.Context, line string) error {
	p.out.printf("\n%s%s\n", prompt, line)
	return p.execute(ctx, line)
}

func (p *playground) printError(err error) {
	switch {
	case err == nil, errors.Is(err, errCommandFailed):
	case errors.Is(err, context.Canceled):
		p.out.printf("\n")
	default:
		p.out.printf("error: %v\n", err)
	}
}

// readLine reads only while it is called, so that a command can ask for confirmation on the same terminal. After an
// error, lines must not be used again.
func readLine(ctx context.Context, lines *bufio.Scanner) (string, error) {
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	scanned := make(chan bool, 1)
	go func() { scanned <- lines.Scan() }()
	select {
	case <-ctx.Done():
		return "", context.Cause(ctx)
	case ok := <-scanned:
		if !ok {
			return "", cmp.Or(lines.Err(), errQuit)
		}
		return strings.TrimSpace(strings.TrimPrefix(lines.Text(), "\ufeff")), nil
	}
}

// splitWords splits a line at spaces. Quotes, backslashes and comments work as in a shell; nothing is expanded.
func splitWords(line string) (words []string, err error) {
	var quote rune
	inWord := false
	escaped := false
	for _, c := range line {
		text := string(c)
		switch {
		case escaped:
			if escaped = false; quote == '"' && !strings.ContainsRune("\"\\$`", c) {
				text = `\` + text
			}
		case c == '\\' && quote != '\'':
			escaped = true
			text = ""
		case quote != 0:
			if c == quote {
				quote = 0
				text = ""
			}
		case c == '"' || c == '\'':
			quote = c
			text = ""
		case unicode.IsSpace(c):
			inWord = false
			continue
		case c == '#' && !inWord:
			return words, nil
		case strings.ContainsRune("|&;<>", c):
			return nil, fmt.Errorf("this prompt is not a shell: quote the %c, or use another shell (see help)", c)
		}
		if !inWord {
			words = append(words, "")
			inWord = true
		}
		words[len(words)-1] += text
	}
	if quote != 0 || escaped {
		return nil, errors.New("the line ends inside quotes or with a backslash")
	}
	return words, nil
}

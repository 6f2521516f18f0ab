package kv

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
)

// serveClient handles one connection until it closes. A mirror's connection is passed to serveMirror.
func (s *server) serveClient(conn net.Conn) {
	lines := bufio.NewScanner(conn)
	for lines.Scan() {
		verb, rest, _ := strings.Cut(lines.Text(), " ")
		if verb == helloVerb || verb == replicaVerb {
			err := s.serveMirror(conn, lines, rest, verb == replicaVerb)
			s.Logger.Info("mirror disconnected", "remote", conn.RemoteAddr(), "error", err)
			return
		}
		text, err := s.handleCommand(strings.ToUpper(verb), rest)
		if err != nil {
			text = "ERR " + err.Error()
		}
		if _, err := io.WriteString(conn, text+"\n"); err != nil {
			return
		}
	}
}

func (s *server) handleCommand(verb, rest string) (string, error) {
	if verb == "SET" {
		key, value, _ := strings.Cut(rest, " ")
		if key == "" {
			return "", fmt.Errorf("syntax SET needs a key and a value")
		}
		return "OK", s.setKey(key, value)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	values := s.visibleLogLocked().values
	switch verb {
	case "GET":
		if value, ok := values[rest]; ok {
			return "VALUE " + value, nil
		}
		return "NONE", nil
	case "KEYS":
		var text strings.Builder
		for _, key := range slices.Sorted(maps.Keys(values)) {
			text.WriteString("KEY " + key + "\n")
		}
		return text.String() + "END", nil
	case "ROLE":
		if s.primary && !s.drains {
			return "ROLE primary", nil
		}
		return "ROLE mirror", nil
	default:
		return "", fmt.Errorf("syntax there are SET, GET, KEYS and ROLE")
	}
}

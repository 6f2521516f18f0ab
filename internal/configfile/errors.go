package configfile

import (
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// positionError is a problem at a place in a file.
type positionError struct {
	line, column int
	what         string
}

func (p positionError) Error() string { return fmt.Sprintf("[%d:%d] %s", p.line, p.column, p.what) }

// errorAt returns an error at the start of a node.
func errorAt(at *yaml.Node, format string, args ...any) positionError {
	return positionError{at.Line, at.Column, fmt.Sprintf(format, args...)}
}

const (
	maxMessage  = 600 // bytes of one problem
	maxProblems = 20
	maxShownKey = 128 // bytes
)

// JoinProblems joins the problems of a configuration into one error that fits on a screen.
func JoinProblems(problems []string) error {
	var shown []string
	for _, problem := range problems[:min(len(problems), maxProblems)] {
		shown = append(shown, shorten(problem, maxMessage))
	}
	if more := len(problems) - len(shown); more > 0 {
		shown = append(shown, fmt.Sprintf("and %d more", more))
	}
	return errors.New(strings.Join(shown, "; "))
}

// shorten removes the middle of a long text: a message names the key at its start and the remedy at its end.
func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit/2]+"..."+text[len(text)-limit/2:], "")
}

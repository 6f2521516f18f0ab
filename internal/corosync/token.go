package corosync

import (
	"errors"
	"strings"
)

// This file is the form in which witnessctl hands an enrollment token to a node of a corosync cluster. It
// adds what a node without a configuration needs to know. The additions grant nothing: the witness checks the host and
// its cluster, and the token pins the witness's CA.

// Token is an enrollment token for a cluster node.
type Token struct {
	Token     string // as the witness has issued it
	Host      string
	Endpoints []string // the witness nodes' API addresses
}

const mark = "cluster,"

// String returns the token as one word. The witness's token comes last, so that a truncated copy is invalid.
func (t Token) String() string {
	return mark + strings.Join(append([]string{t.Host}, t.Endpoints...), ",") + "," + t.Token
}

// IsToken reports whether text begins like a token for a cluster node.
func IsToken(text string) bool { return strings.HasPrefix(text, mark) }

// ParseToken is the inverse of String. It does not validate the parts.
func ParseToken(text string) (Token, error) {
	parts := strings.Split(strings.TrimPrefix(text, mark), ",")
	last := len(parts) - 1
	if !IsToken(text) || last < 2 {
		return Token{}, errors.New("the token is incomplete: copy it again, or create a new one with witnessctl token create")
	}
	return Token{Host: parts[0], Endpoints: parts[1:last], Token: parts[last]}, nil
}

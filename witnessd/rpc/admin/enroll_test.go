package admin

import (
	"regexp"
	"testing"
)

func TestTokenIDIsNoFlag(t *testing.T) {
	plain := regexp.MustCompile(`^[[:alnum:]]{8}$`)
	for range 1000 {
		if id := newTokenID(); !plain.MatchString(id) {
			t.Fatalf("the ID is %q", id)
		}
	}
}

package ledger

import (
	"fmt"
	"testing"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestTokens: on every node, a token works only once, for its host, with its secret and before it expires.
func TestTokens(t *testing.T) {
	n := newNode(t)
	good := Token{ID: "t", Hash: [32]byte{7}, Host: "db1", Expires: 1000}
	renew := func() { n.applyEntry(EncodeCreateToken(good, 1)) }
	for _, c := range []struct {
		what   string
		change func(*Token)
		at     int64
		want   pair.Reason
	}{
		{"another secret", func(t *Token) { t.Hash[31]++ }, 500, ReasonTokenUnknown},
		{"another id", func(t *Token) { t.ID = "x" }, 500, ReasonTokenUnknown},
		{"another host", func(t *Token) { t.Host = "db2" }, 500, ReasonTokenHost},
		{"too late", func(*Token) {}, 1001, ReasonTokenExpired},
		{"all is well", func(*Token) {}, 1000, ""},
		{"again", func(*Token) {}, 1000, ReasonTokenUnknown},
	} {
		if c.what == "another secret" {
			renew()
		}
		used := good
		c.change(&used)
		got := pair.Reason("")
		if r := n.applyEntry(EncodeUseToken(used, c.at)); r.Refusal != nil {
			got = r.Refusal.Reason
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
	renew()
	if got := restoreFrom(t, n.snapshotBytes()).Tokens(); len(got) != 1 || got[0] != good {
		t.Errorf("after a snapshot: %v", got)
	}
	if r := n.applyEntry(EncodeRevokeToken("t")); r.Refusal != nil || len(n.Tokens()) != 0 {
		t.Errorf("revoked: %v, %v", r.Refusal, n.Tokens())
	}
	if r := n.applyEntry(EncodeRevokeToken("t")); r.Refusal == nil || r.Refusal.Reason != ReasonTokenUnknown {
		t.Errorf("revoked twice: %v", r.Refusal)
	}
}

// TestTokensAreBounded: only expired tokens are evicted to make room.
func TestTokensAreBounded(t *testing.T) {
	n := newNode(t)
	create := func(i int, at int64) pair.Reason {
		r := n.applyEntry(EncodeCreateToken(Token{ID: fmt.Sprint(i), Host: "h", Expires: 100}, at))
		if r.Refusal != nil {
			return r.Refusal.Reason
		}
		return ""
	}
	for i := range maxTokens {
		if r := create(i, 1); r != "" {
			t.Fatalf("token %d: %s", i, r)
		}
	}
	if r := create(maxTokens, 100); r != ReasonTooManyTokens {
		t.Errorf("one too many: %q", r)
	}
	if r := create(maxTokens, 101); r != "" || len(n.Tokens()) != 1 {
		t.Errorf("when the others have expired: %q, %d are kept", r, len(n.Tokens()))
	}
}

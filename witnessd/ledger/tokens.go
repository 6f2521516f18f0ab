package ledger

import (
	"cmp"
	"crypto/subtle"
	"fmt"
	"maps"
	"slices"

	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The reasons for refusing an enrollment token.
const (
	// ReasonTokenUnknown means that the token was used, revoked or never created.
	ReasonTokenUnknown pair.Reason = "TOKEN_UNKNOWN"
	// ReasonTokenExpired means that the token has expired.
	ReasonTokenExpired pair.Reason = "TOKEN_EXPIRED"
	// ReasonTokenHost means that the token was issued for another host.
	ReasonTokenHost pair.Reason = "TOKEN_WRONG_HOST"
	// ReasonTooManyTokens means that the limit of outstanding tokens is reached.
	ReasonTooManyTokens pair.Reason = "TOO_MANY_TOKENS"
)

// maxTokens limits the outstanding tokens, so that a runaway script cannot bloat the state.
const maxTokens = 1000

// Token lets one host enroll, once.
type Token struct {
	ID      string
	Hash    [32]byte // SHA-256 of its secret
	Host    pair.HostID
	Expires int64 // wall clock in milliseconds
}

// EncodeCreateToken returns the log entry that creates a token.
func EncodeCreateToken(t Token, at int64) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_CreateToken{CreateToken: &logv1.CreateToken{
		Token: fromToken(t), AtMs: at,
	}}})
}

// EncodeUseToken returns the log entry that consumes a token.
func EncodeUseToken(t Token, at int64) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_UseToken{UseToken: &logv1.UseToken{
		Id: t.ID, Hash: t.Hash[:], Host: string(t.Host), AtMs: at,
	}}})
}

// EncodeRevokeToken returns the log entry that revokes a token.
func EncodeRevokeToken(id string) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_RevokeToken{RevokeToken: &logv1.RevokeToken{Id: id}}})
}

// Tokens returns the outstanding tokens, sorted by id. Some may have expired.
func (l *Ledger) Tokens() []Token {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return slices.SortedFunc(maps.Values(l.state.tokens), func(a, b Token) int { return cmp.Compare(a.ID, b.ID) })
}

func (s *state) createToken(m *logv1.CreateToken) (Result, error) {
	t, err := toToken(m.GetToken())
	if err != nil {
		return Result{}, err
	}
	tokens := maps.Clone(s.tokens) // readers and snapshots hold the old map
	if tokens == nil {
		tokens = map[string]Token{}
	}
	maps.DeleteFunc(tokens, func(_ string, old Token) bool { return old.Expires < m.GetAtMs() })
	if len(tokens) >= maxTokens {
		return Result{Refusal: &pair.Refusal{Reason: ReasonTooManyTokens,
			Detail: fmt.Sprintf("%d tokens are outstanding", len(tokens)), Do: "revoke some, or wait until they expire"}}, nil
	}
	tokens[t.ID] = t
	s.tokens = tokens
	return Result{}, nil
}

// CheckToken returns why a token would be refused now, or nil, without writing to the log. It uses only ID, Hash
// and Host.
func (l *Ledger) CheckToken(shown Token, at int64) *pair.Refusal {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.refuseToken(shown.ID, shown.Hash[:], shown.Host, at)
}

// useToken checks expiry against the time in the entry, so that every node gets the same result.
func (s *state) useToken(m *logv1.UseToken) Result {
	if refusal := s.refuseToken(m.GetId(), m.GetHash(), pair.HostID(m.GetHost()), m.GetAtMs()); refusal != nil {
		return Result{Refusal: refusal}
	}
	s.dropToken(m.GetId())
	return Result{}
}

// refuseToken returns why a token is invalid, or nil. Without the right secret, every token appears unknown.
func (s *state) refuseToken(id string, hash []byte, host pair.HostID, at int64) *pair.Refusal {
	t, known := s.tokens[id]
	switch {
	case !known, subtle.ConstantTimeCompare(t.Hash[:], hash) != 1:
		return &pair.Refusal{Reason: ReasonTokenUnknown, Do: "create a new one: witnessctl token create",
			Detail: "the token is not known: it was used, revoked, or never created"}
	case at > t.Expires:
		return &pair.Refusal{Reason: ReasonTokenExpired, Do: "create a new one: witnessctl token create",
			Detail: "the token has expired"}
	case host != t.Host:
		return &pair.Refusal{Reason: ReasonTokenHost, Do: "use it there, or create one for this host",
			Detail: fmt.Sprintf("the token is for host %s, not for %s", t.Host, host)}
	}
	return nil
}

func (s *state) revokeToken(id string) Result {
	if _, known := s.tokens[id]; !known {
		return Result{Refusal: &pair.Refusal{Reason: ReasonTokenUnknown, Detail: "no token has the id " + id,
			Do: "see witnessctl token list"}}
	}
	s.dropToken(id)
	return Result{}
}

func (s *state) dropToken(id string) {
	s.tokens = maps.Clone(s.tokens)
	delete(s.tokens, id)
}

func (s *state) loadToken(m *logv1.Token) error {
	t, err := toToken(m)
	if err != nil {
		return err
	}
	if _, twice := s.tokens[t.ID]; twice {
		return fmt.Errorf("token %s appears twice", t.ID)
	}
	if s.tokens == nil {
		s.tokens = map[string]Token{}
	}
	s.tokens[t.ID] = t
	return nil
}

func fromToken(t Token) *logv1.Token {
	return &logv1.Token{Id: t.ID, Hash: t.Hash[:], Host: string(t.Host), ExpiresMs: t.Expires}
}

func toToken(m *logv1.Token) (Token, error) {
	t := Token{ID: m.GetId(), Host: pair.HostID(m.GetHost()), Expires: m.GetExpiresMs()}
	if len(m.GetHash()) != len(t.Hash) {
		return t, fmt.Errorf("token %s: invalid hash length of %d bytes", t.ID, len(m.GetHash()))
	}
	copy(t.Hash[:], m.GetHash())
	return t, nil
}

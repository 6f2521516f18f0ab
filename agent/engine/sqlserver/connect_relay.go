package sqlserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/witnessd/witnessd/agent/engine"
)

// certificateRelay lets two agents verify each other's instance although its certificate is self-signed and
// changes at every start. Each agent sees its own instance's certificate when it logs in, and reports the
// fingerprint to the other over the agents' mutual TLS. A nil relay has no fingerprints.
type certificateRelay struct {
	mu      sync.Mutex
	local   fingerprint
	partner fingerprint
	// unseen is set by a login without TLS, which shows no certificate: the instance may have a new one.
	unseen bool
}

var (
	// ErrOwnInstance means that the partner's address leads to this host's instance, as a gate does on the primary.
	ErrOwnInstance = errors.New("the partner's address leads to this host's own instance")
	// ErrNotReported means that the partner's instance presents a certificate that only its agent could confirm,
	// and that agent has reported none: it runs an earlier release, or has not been reached yet.
	ErrNotReported = errors.New("the partner's agent has not reported a certificate")
)

// annotateError adds the relay's information to the result of verifying the partner's certificate.
func (r *certificateRelay) annotateError(got fingerprint, explicit bool, verdict error) error {
	if r == nil {
		return verdict
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	// Two instances may share an installed certificate, so a valid one is this host's only if the partner has another.
	case got == r.local && got != r.partner && (r.partner != "" || verdict != nil):
		return ErrOwnInstance
	case verdict != nil && r.partner == "" && !explicit:
		return fmt.Errorf("%w, and %w", verdict, ErrNotReported)
	default:
		return verdict
	}
}

// description is what an agent reports to its partner.
type description struct {
	Certificate string `json:"certificate_sha256"`
}

// noteLogin records the certificate of a login to the agent's own instance; "" for a login without TLS.
func (r *certificateRelay) noteLogin(certificate fingerprint) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unseen = certificate == ""
	if !r.unseen {
		r.local = certificate
	}
}

// takeUnseen reports whether there was a login without TLS since the last call.
func (r *certificateRelay) takeUnseen() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	unseen := r.unseen
	r.unseen = false
	return unseen
}

func (r *certificateRelay) partnerFingerprint() fingerprint {
	if r == nil {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.partner
}

var _ engine.Comparer = (*Instance)(nil)

// Description describes this instance's certificate for the partner's agent. It returns nil before the first
// login.
func (i *Instance) Description() []byte {
	i.Config.relay.mu.Lock()
	defer i.Config.relay.mu.Unlock()
	if i.Config.relay.local == "" {
		return nil
	}
	text, err := json.Marshal(description{Certificate: string(i.Config.relay.local)})
	if err != nil {
		return nil
	}
	return text
}

// Compare records the certificate that the partner's agent reports for its instance. If the agent reports none,
// as an earlier release does, no relayed certificate is accepted.
func (i *Instance) Compare(partner engine.Partner) {
	var reported description
	if err := json.Unmarshal(partner.Description, &reported); err != nil {
		reported = description{}
	}
	i.Config.relay.mu.Lock()
	defer i.Config.relay.mu.Unlock()
	i.Config.relay.partner, _ = parseFingerprint(reported.Certificate)
}

// learnCertificate logs in once with TLS if the agent's own connections have none (encrypt: disable), because the
// partner's always do.
func (i *Instance) learnCertificate(ctx context.Context) {
	if !i.Config.relay.takeUnseen() {
		return
	}
	c := *i.Client.connector
	c.cfg.Encrypt = encryptTrue
	if err := c.tryLogin(ctx); err != nil {
		i.Log.DebugContext(ctx, "cannot read the instance's certificate for the partner", "error", err)
	}
}

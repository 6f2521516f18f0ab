package certificate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/safefile"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/proto/identity/authority"
)

const (
	// renewEvery is about how soon an agent asks again for its next certificate, from two thirds of the present one on.
	renewEvery = 10 * time.Minute
	// renewSeldom is the same where the witness signs nothing, so that somebody has to make the next one.
	renewSeldom = 24 * time.Hour
	// tellRenewal is how many renewals fail until that is told again.
	tellRenewal = 100
	// renewSpread is over how long the renewals of many hosts are spread.
	renewSpread = 24 * time.Hour
	// renewTime bounds one try.
	renewTime = time.Minute
)

// keepRenewed asks for the next certificate when two thirds of the present one are over, where the witness's own
// authority signed it. The key stays: only one file is replaced, so that there is no instant at which key and
// certificate do not fit.
func (o *Own) keepRenewed(ctx context.Context) {
	k, failed, chance := o.Identity, 0, rand.Float64()
	for {
		wait := renewEvery/2 + rand.N(renewEvery)
		due, ok := k.Renewable()
		// Hosts that were enrolled at one time are not to come back at one time.
		spread := min(renewSpread, k.Expires().Sub(due)/8)
		if ok && identity.Due(due.Add(time.Duration(chance*float64(spread)))) {
			err := o.renew(ctx)
			if err != nil && (failed%tellRenewal == 0 || errors.Is(err, errDiscarded)) {
				o.Log.WarnContext(ctx, "certificate not renewed; it is tried again", "expires", k.Expires(), "error", err)
			}
			if failed++; err == nil {
				failed = 0
			}
			if errors.Is(err, link.NoAuthority) {
				wait = renewSeldom
			}
		}
		if clock.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// errDiscarded: a certificate was signed, and is not used.
var errDiscarded = errors.New("the renewed one is discarded")

// renew leaves a certificate or a key alone that somebody has put there, also while the witness was being asked: over
// another key's certificate the renewed one would keep the next start of the agent from coming up.
func (o *Own) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewTime)
	defer cancel()
	k := o.Identity
	renewal, err := k.Renew()
	if err != nil {
		return err
	}
	key, err := k.Key()
	if err != nil {
		return err
	}
	request, err := authority.Request(key, o.Config.Host)
	if err != nil {
		return err
	}
	certificate, err := link.Renew(ctx, o.Nodes(), o.Dial, k, request)
	if err != nil {
		return err
	}
	may := func() error {
		if err := renewal.Check(certificate); err != nil {
			return fmt.Errorf("%w: %w", errDiscarded, err)
		}
		return nil
	}
	if err := safefile.ReplaceIf(may, o.Config.TLS.Cert, certificate, true); err != nil {
		return fmt.Errorf("replace the certificate: %w", err)
	}
	k.Reload(ctx)
	return nil
}

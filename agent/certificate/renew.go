package certificate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/identity/authority"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// renewInterval is the mean time between renewal attempts, which begin at two thirds of the lifetime.
	renewInterval = 10 * time.Minute
	// noCARetryInterval applies instead if the witness has no CA, so that certificates are issued manually.
	noCARetryInterval = 24 * time.Hour
	// failuresPerLog is the number of failed renewals per log message.
	failuresPerLog = 100
	// renewSpread is the maximum jitter of the first attempt.
	renewSpread = 24 * time.Hour
	// renewTimeout bounds one attempt.
	renewTimeout = time.Minute
)

// keepRenewed renews a certificate from the witness's CA after two thirds of its lifetime. The key is reused, so
// only one file is replaced and key and certificate always match.
func (o *Own) keepRenewed(ctx context.Context) {
	k := o.Identity
	failed := 0
	chance := rand.Float64()
	for {
		wait := renewInterval/2 + rand.N(renewInterval)
		due, ok := k.Renewable()
		// Jitter keeps hosts that enrolled together from renewing together.
		spread := min(renewSpread, k.Expires().Sub(due)/8)
		if ok && identity.Due(due.Add(time.Duration(chance*float64(spread)))) {
			err := o.renewOnce(ctx)
			if err != nil && (failed%failuresPerLog == 0 || errors.Is(err, errDiscarded)) {
				o.Log.WarnContext(ctx, "certificate not renewed; retrying", "expires", k.Expires(), "error", err)
			}
			failed++
			if err == nil {
				failed = 0
			}
			if errors.Is(err, link.NoAuthority) {
				wait = noCARetryInterval
			}
		}
		if clock.Sleep(ctx, wait) != nil {
			return
		}
	}
}

// errDiscarded means that a certificate was signed but not installed.
var errDiscarded = errors.New("discarded the renewed certificate")

// renewOnce never overwrites a manually installed certificate or key, even one installed during the request. A
// certificate that does not match the key would prevent the agent's next start.
func (o *Own) renewOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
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
	if err := filesys.ReplaceIf(may, o.Config.TLS.Cert, certificate, true); err != nil {
		return fmt.Errorf("replace the certificate: %w", err)
	}
	k.Reload(ctx)
	return nil
}

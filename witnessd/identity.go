package witnessd

import (
	"context"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
)

const (
	// tlsReloadInterval is how soon replaced certificates and new revocations take effect.
	tlsReloadInterval = 2 * time.Second
	tlsDir            = "/etc/witnessd/tls/"
)

func defaultTLS() identity.Files {
	return identity.Files{Cert: tlsDir + "tls.crt", Key: tlsDir + "tls.key", CA: tlsDir + "ca.crt"}
}

// openIdentity loads this node's certificate and checks its name.
func (n *Node) openIdentity(o *Options) error {
	if n.config.Insecure {
		return nil
	}
	if o.Identity == nil {
		k, err := identity.Open(n.config.TLS, identity.Node, n.log)
		if err != nil {
			return fmt.Errorf("%w (issue a certificate with witnessctl certs node, or use --insecure for tests only)", err)
		}
		o.Identity = k
	}
	if name := o.Identity.Self().Name; name != n.config.Node {
		return fmt.Errorf("certificate %s was issued for node %s, but the configuration has node: %s",
			n.config.TLS.Cert, name, n.config.Node)
	}
	n.identity = o.Identity
	return nil
}

// logIdentity logs this node's identity and any security warnings at startup.
func (n *Node) logIdentity(ctx context.Context) {
	if err := identity.CheckNotWritable(n.config.File); err != nil {
		n.log.WarnContext(ctx, "other users can modify the configuration file and thereby control this node", "error", err)
	}
	if n.identity == nil {
		n.log.WarnContext(ctx, "INSECURE: started with --insecure, so anyone who can reach a port of this node can fail "+
			"over any database")
		return
	}
	n.log.InfoContext(ctx, "identity", "uri", n.identity.Self().URI().String(), "expires", n.identity.Expires())
}

// nodeAt returns the Raft member at an address, or "". The ledger and the configuration are not enough: a
// replacement node may reuse an address under a new name, and is dialed before either is updated.
func (n *Node) nodeAt(address string) string {
	store := n.opened.Load()
	if store == nil {
		return ""
	}
	for _, s := range store.Servers() {
		if s.Address == address {
			return s.ID
		}
	}
	return ""
}

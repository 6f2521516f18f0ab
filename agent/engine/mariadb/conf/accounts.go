package conf

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// The accounts that the agent derives from replication_user have these suffixes.
const (
	replicaSuffix = ":replica"
	mirrorSuffix  = ":mirror-"
)

// Accounts names a pair's replication accounts, which all have the same password.
type Accounts struct {
	// Shared is replication_user. Agents query other hosts with it, and a pair's first mirror streams with it.
	Shared string
	// Receiver identifies the mirror, as in engine.Peer.Receiver; empty: none, or unknown.
	Receiver string
}

// Replica returns the account of all asynchronous replicas.
func (a Accounts) Replica() string { return a.Shared + replicaSuffix }

// Mirror returns the mirror's dedicated account. A hash keeps the name within the server's limit.
func (a Accounts) Mirror() string {
	sum := sha256.Sum256([]byte(a.Receiver))
	return fmt.Sprintf("%s%s%x", a.Shared, mirrorSuffix, sum[:6])
}

// IsDedicated reports whether user is the dedicated account of a present or former mirror.
func (a Accounts) IsDedicated(user string) bool {
	return strings.HasPrefix(user, a.Shared+mirrorSuffix)
}

// IsMirror reports whether the mirror may stream as user. While the mirror is unknown, any dedicated account counts.
func (a Accounts) IsMirror(user string) bool {
	return user == a.Shared || (a.IsDedicated(user) && (a.Receiver == "" || user == a.Mirror()))
}

// Contains reports whether user is any of the pair's accounts.
func (a Accounts) Contains(user string) bool {
	return user == a.Shared || user == a.Replica() || a.IsDedicated(user)
}

// IsReplicaAccount reports whether user is the account of a pair's asynchronous replicas.
func IsReplicaAccount(user string) bool { return strings.HasSuffix(user, replicaSuffix) }

package witnessd

import (
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// describeNode adds a node's backups and the expiry of its CA certificates to its status.
func describeNode(self *witnessv1.NodeStatus, b *backups, k *identity.Keeper) {
	text := func(s string) string { return strings.ToValidUTF8(s, "?") } // protobuf refuses anything else
	state := b.state.Load()
	config := b.config
	self.Backup = &witnessv1.BackupStatus{Dir: text(config.Dir)}
	if config.Interval > 0 {
		self.Backup.Interval = durationpb.New(config.Interval)
	}
	if !state.last.IsZero() {
		self.Backup.Last = timestamppb.New(state.last)
	}
	if state.err != nil {
		self.Backup.Error = text(state.err.Error())
	}
	if k == nil {
		return
	}
	if ca, known := k.CAExpiry(); known {
		self.CaExpiry = &witnessv1.CAExpiry{
			Subject: text(ca.Subject), Root: ca.Root, File: text(ca.File),
			Expires: timestamppb.New(ca.Expires), RenewBy: timestamppb.New(ca.RenewBy),
		}
	}
}

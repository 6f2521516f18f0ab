package transport

import (
	"cmp"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// EncodePartnerPairs converts the pairs of an outgoing partner message.
func EncodePartnerPairs(list []lease.PartnerMessage) []*witnessv1.PartnerSays {
	out := make([]*witnessv1.PartnerSays, len(list))
	for i, s := range list {
		out[i] = &witnessv1.PartnerSays{
			Pair:               wire.ToUTF8(s.Pair),
			Epoch:              uint64(s.Epoch),
			Primary:            wire.ToUTF8(s.Primary),
			Revision:           uint64(s.Revision),
			LongestLease:       wire.EncodeDuration(s.Longest),
			Released:           uint64(s.Released),
			ReleasedEverything: s.ReleasedEverything,
			AskLease:           s.AskLease,
			Lease:              wire.EncodeDuration(s.Lease),
			Refused:            wire.LimitText(s.Refused),
			ReleaseAsked:       uint64(s.ReleaseAsked),
			ShuttingDown:       s.ShuttingDown,
			MirrorOptional:     s.MirrorOptional,
			WitnessUnreachable: s.WitnessUnreachable,
			Engine:             EngineState(s.Engine),
			GateAddress:        wire.ToUTF8(s.GateAddress),
			PausesPoolers:      s.PausesPoolers,
			Serving:            s.Serving,
			Addresses:          s.Addresses,
			Incarnation:        wire.ToUTF8(s.Incarnation),
			Established:        s.Established,
			Contested:          s.Contested,
			IncumbentAge:       wire.EncodeDuration(s.IncumbentAge),
			Override:           s.Override,
			Mirror:             wire.ToUTF8(s.Mirror),
			AskSiteLease:       wire.ToUTF8(s.AskSiteLease),
			SiteLease:          wire.EncodeDuration(s.SiteLease),
			EngineAge:          wire.EncodeDuration(s.EngineAge),
			Resuming:           s.Resuming,
			Marks:              wire.FromMarks(s.Marks),
			Health:             wire.FromVerdict(s.Health),
			Flushing:           s.Flushing,
		}
	}
	return out
}

// DecodePartnerPairs converts the pairs of a received partner message.
func DecodePartnerPairs(list []*witnessv1.PartnerSays) []lease.PartnerMessage {
	out := make([]lease.PartnerMessage, len(list))
	for i, m := range list {
		out[i] = lease.PartnerMessage{
			Pair:               m.GetPair(),
			Epoch:              protocol.Epoch(m.GetEpoch()),
			Primary:            m.GetPrimary(),
			Revision:           protocol.Revision(m.GetRevision()),
			Longest:            m.GetLongestLease().AsDuration(),
			Released:           protocol.Epoch(m.GetReleased()),
			ReleasedEverything: m.GetReleasedEverything(),
			AskLease:           m.GetAskLease(),
			Lease:              m.GetLease().AsDuration(),
			Refused:            wire.LimitText(m.GetRefused()),
			ReleaseAsked:       protocol.Epoch(m.GetReleaseAsked()),
			ShuttingDown:       m.GetShuttingDown(),
			MirrorOptional:     m.GetMirrorOptional(),
			WitnessUnreachable: m.GetWitnessUnreachable(),
			Engine:             engineOf(m.GetEngine()),
			GateAddress:        dropIfTooLong(m.GetGateAddress()),
			PausesPoolers:      m.GetPausesPoolers(),
			Serving:            m.GetServing(),
			Addresses:          m.GetAddresses(),
			Incarnation:        dropIfTooLong(m.GetIncarnation()),
			Established:        m.GetEstablished(),
			Contested:          m.GetContested(),
			IncumbentAge:       m.GetIncumbentAge().AsDuration(),
			Override:           m.GetOverride(),
			Mirror:             m.GetMirror(),
			AskSiteLease:       m.GetAskSiteLease(),
			SiteLease:          m.GetSiteLease().AsDuration(),
			EngineAge:          m.GetEngineAge().AsDuration(),
			Resuming:           m.GetResuming(),
			Marks:              wire.ToMarks(m.GetMarks()),
			Health:             wire.ToVerdict(m.GetHealth()),
			Flushing:           m.GetFlushing(),
		}
	}
	return out
}

// dropIfTooLong discards an oversized value. A partner's invalid gate address must not cost it its leases.
func dropIfTooLong(s string) string {
	if len(s) > MaxAddress {
		return ""
	}
	return s
}

// CheckPairs validates the pairs in a partner's message.
func CheckPairs(list []*witnessv1.PartnerSays) error {
	if len(list) > MaxPairs {
		return Malformed("%d pairs, more than %d", len(list), MaxPairs)
	}
	for _, m := range list {
		err := cmp.Or(
			CheckName("the pair's id", m.GetPair()),
			CheckOptionalName("the primary", m.GetPrimary()),
			CheckOptionalName("the mirror", m.GetMirror()),
			CheckOptionalName("the site standby", m.GetAskSiteLease()),
			CheckOptionalName("the system id", m.GetEngine().GetSystemId()),
			CheckLength("longest lease", m.GetLongestLease().AsDuration()),
			CheckLength("lease", m.GetLease().AsDuration()),
			CheckLength("site lease", m.GetSiteLease().AsDuration()),
		)
		if err != nil {
			return err
		}
	}
	return nil
}

package ledger

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// format is the version byte. It is the first byte of every log entry and the eighth of a snapshot.
const format = 1

// upgradeHint ends every error about data that a newer release must have written.
const upgradeHint = "upgrade this node"

// EncodeCommand returns the log entry for a command. A body or an enum value that the log format lacks is a bug.
// It panics here, on the proposing node only, instead of on every node that replays the entry.
func EncodeCommand(c pair.Command) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_Command{Command: fromCommand(c)}})
}

// EncodeRestore returns the log entry that starts a new generation for every pair (rule R15); see
// [NextGeneration]. Generation 0 means the current generation plus one. at is the event's wall-clock time in
// milliseconds.
func EncodeRestore(generation uint64, at int64) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_Restore{
		Restore: &logv1.Restore{Generation: generation, AtMs: at},
	}})
}

// EncodeSetNode returns the log entry that adds a node or changes its addresses.
func EncodeSetNode(n Node) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_SetNode{SetNode: &logv1.SetNode{Node: fromNode(n)}}})
}

// EncodeRemoveNode returns the log entry that takes a node out of the list.
func EncodeRemoveNode(id string) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_RemoveNode{RemoveNode: &logv1.RemoveNode{Id: id}}})
}

// EncodeRaise returns the log entry that records that every node supports the given format level.
func EncodeRaise(level uint32) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_Raise{Raise: &logv1.Raise{Level: level}}})
}

// EncodeDelivered returns the log entry that records webhook delivery progress. It needs level 1; see
// [Ledger.Level].
func EncodeDelivered(cursors ...Cursor) []byte {
	m := &logv1.Delivered{}
	for _, c := range cursors {
		m.Cursors = append(m.Cursors, fromCursor(c))
	}
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_Delivered{Delivered: m}})
}

func encodeEntry(e *logv1.Entry) []byte { return marshal([]byte{format}, e) }

// decodeEntry decodes a log entry, and fails if any part of it is unknown.
func decodeEntry(data []byte) (*logv1.Entry, error) {
	if len(data) == 0 {
		return nil, errors.New("empty entry")
	}
	if data[0] != format {
		return nil, fmt.Errorf("entry of format %d, this release knows %d", data[0], format)
	}
	e := &logv1.Entry{}
	if err := unmarshal(data[1:], e); err != nil {
		return nil, err
	}
	return e, nil
}

// marshal appends a message to b. It replaces invalid UTF-8, which can come from a database's error message:
// protobuf rejects such text, and a decision must not fail because of its explanation.
func marshal(b []byte, m proto.Message) []byte {
	options := proto.MarshalOptions{Deterministic: true}
	out, err := options.MarshalAppend(b, m)
	if err != nil {
		sanitizeUTF8(m.ProtoReflect())
		out, err = options.MarshalAppend(b, m)
	}
	if err != nil {
		panic(fmt.Sprintf("ledger: encode %T: %v", m, err))
	}
	return out
}

// unmarshal refuses a message with fields that this release does not know: dropping them would make this
// node's state differ from that of its peers.
func unmarshal(b []byte, m proto.Message) error {
	if err := proto.Unmarshal(b, m); err != nil {
		return err
	}
	if name := unknownField(m.ProtoReflect()); name != "" {
		return fmt.Errorf("%s has a field that this release does not know", name)
	}
	return nil
}

// unknownField returns the name of a message that has an unknown field, searching m recursively, or "".
func unknownField(m protoreflect.Message) (name protoreflect.FullName) {
	if len(m.GetUnknown()) > 0 {
		return m.Descriptor().FullName()
	}
	eachMessage(m, func(sub protoreflect.Message) bool {
		name = unknownField(sub)
		return name == ""
	})
	return name
}

func sanitizeUTF8(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Kind() == protoreflect.StringKind {
			m.Set(f, protoreflect.ValueOfString(strings.ToValidUTF8(v.String(), "\uFFFD")))
		}
		return true
	})
	eachMessage(m, func(sub protoreflect.Message) bool {
		sanitizeUTF8(sub)
		return true
	})
}

// eachMessage visits the messages in the fields of m. The format has no maps, and its lists contain only messages.
func eachMessage(m protoreflect.Message, visit func(protoreflect.Message) bool) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
			return true
		case f.IsList():
			for i := range v.List().Len() {
				if !visit(v.List().Get(i).Message()) {
					return false
				}
			}
			return true
		default:
			return visit(v.Message())
		}
	})
}

// decoder converts protobuf messages to values and keeps the first error.
type decoder struct{ err error }

func (d *decoder) fail(reason string, args ...any) {
	if d.err == nil {
		d.err = fmt.Errorf(reason, args...)
	}
}

func fromCommand(c pair.Command) *logv1.PairCommand {
	m := &logv1.PairCommand{
		Pair: string(c.Pair), Revision: uint64(c.Revision), Term: uint64(c.Term), AtMs: c.At, Marks: fromMarks(c.Marks),
	}
	switch b := c.Body.(type) {
	case pair.Create:
		m.Body = &logv1.PairCommand_Create{Create: &logv1.Create{
			Name: b.Name, Members: fromMembers(b.Members), Primary: string(b.Primary),
			Mode: fromMode(b.Mode), Policy: fromPolicy(b.Policy), By: b.By,
		}}
	case pair.Announce:
		m.Body = &logv1.PairCommand_Announce{Announce: &logv1.Announce{Member: fromMember(b.Member)}}
	case pair.Begin:
		m.Body = &logv1.PairCommand_Begin{Begin: &logv1.Begin{}}
	case pair.Arm:
		m.Body = &logv1.PairCommand_Arm{Arm: &logv1.Arm{Host: string(b.Host)}}
	case pair.Expose:
		m.Body = &logv1.PairCommand_Expose{Expose: &logv1.Expose{Host: string(b.Host), Cause: b.Cause}}
	case pair.Promote:
		m.Body = &logv1.PairCommand_Promote{Promote: &logv1.Promote{
			To: string(b.To), Procedure: b.Procedure, Forced: b.Forced, Cause: b.Cause, Toll: fromImpact(b.Impact),
			Reason: string(b.Reason),
		}}
	case pair.Reinstate:
		m.Body = &logv1.PairCommand_Reinstate{Reinstate: &logv1.Reinstate{Cause: b.Cause}}
	case pair.ReplaceMirror:
		m.Body = &logv1.PairCommand_ReplaceMirror{ReplaceMirror: &logv1.ReplaceMirror{
			Member: fromMember(b.Member), By: b.By,
		}}
	case pair.Remove:
		m.Body = &logv1.PairCommand_Remove{Remove: &logv1.Remove{Cause: b.Cause}}
	case pair.Adopt:
		m.Body = &logv1.PairCommand_Adopt{Adopt: &logv1.Adopt{
			Epoch: uint64(b.Epoch), Primary: string(b.Primary), Cause: b.Cause, Override: b.Override,
			Mirror: string(b.Mirror), Replicas: fromReplicas(b.Replicas),
		}}
	case pair.Note:
		m.Body = &logv1.PairCommand_Note{Note: &logv1.Note{
			Kind: string(b.Kind), Cause: b.Cause, Host: string(b.Host), Toll: fromImpact(b.Impact),
		}}
	default:
		fromSettings(m, c.Body)
	}
	return m
}

// fromSettings is the second part of fromCommand: mode, policy and procedures.
func fromSettings(m *logv1.PairCommand, body pair.Body) {
	switch b := body.(type) {
	case pair.SetMode:
		m.Body = &logv1.PairCommand_SetMode{SetMode: &logv1.SetMode{
			Mode: fromMode(b.Mode), Pause: fromPause(b.Pause),
		}}
	case pair.SetPolicy:
		m.Body = &logv1.PairCommand_SetPolicy{SetPolicy: &logv1.SetPolicy{Policy: fromPolicy(b.Policy), By: b.By}}
	case pair.Share:
		m.Body = &logv1.PairCommand_Share{Share: &logv1.Share{
			Settings: fromSettingList(b.Settings), Logins: fromLogins(b.Logins), By: b.By,
		}}
	case pair.SettleShared:
		m.Body = &logv1.PairCommand_SettleShared{SettleShared: &logv1.SettleShared{Keep: b.Keep, Cause: b.Cause}}
	case pair.LowerLongest:
		m.Body = &logv1.PairCommand_LowerLongest{LowerLongest: &logv1.LowerLongest{ToNs: int64(b.To)}}
	case pair.StartProcedure:
		m.Body = &logv1.PairCommand_StartProcedure{StartProcedure: &logv1.StartProcedure{
			Procedure: fromProcedure(b.Procedure),
		}}
	case pair.StepProcedure:
		m.Body = &logv1.PairCommand_StepProcedure{StepProcedure: &logv1.StepProcedure{
			Id: b.ID, Step: fromStep(b.Step), TimeoutNs: int64(b.Timeout), Cause: b.Cause,
		}}
	case pair.EndProcedure:
		m.Body = &logv1.PairCommand_EndProcedure{EndProcedure: &logv1.EndProcedure{
			Id: b.ID, Done: b.Done, Reason: string(b.Reason), Detail: b.Detail, LossUnknown: b.LossUnknown,
		}}
	case pair.StartDrill:
		m.Body = &logv1.PairCommand_StartDrill{StartDrill: &logv1.StartDrill{Drill: fromDrill(&b.Drill)}}
	case pair.StepDrill:
		m.Body = &logv1.PairCommand_StepDrill{StepDrill: &logv1.StepDrill{
			Id: b.ID, Step: fromEnum[logv1.DrillStep](b.Step, logv1.DrillStep_name), Trouble: fromTrouble(b.Trouble),
			Cause: b.Cause,
		}}
	case pair.EndDrill:
		m.Body = &logv1.PairCommand_EndDrill{EndDrill: &logv1.EndDrill{
			Id: b.ID, Done: b.Done, Detail: b.Detail, Measured: b.Measured,
		}}
	case pair.Restore:
		panic("ledger: a restore applies to the whole witness: use EncodeRestore")
	default:
		fromReplicaCommand(m, body)
	}
}

func (d *decoder) decodeCommand(m *logv1.PairCommand) pair.Command {
	return pair.Command{
		Pair: pair.ID(m.GetPair()), Revision: protocol.Revision(m.GetRevision()),
		Term: pair.Term(m.GetTerm()), At: m.GetAtMs(), Body: d.decodeBody(m), Marks: toMarks(m.GetMarks()),
	}
}

func (d *decoder) decodeBody(m *logv1.PairCommand) pair.Body {
	switch b := m.GetBody().(type) {
	case *logv1.PairCommand_Create:
		return pair.Create{
			Name: b.Create.GetName(), Members: d.decodeMembers(b.Create.GetMembers()),
			Primary: pair.HostID(b.Create.GetPrimary()), Mode: d.decodeMode(b.Create.GetMode()),
			Policy: d.decodePolicy(b.Create.GetPolicy()), By: b.Create.GetBy(),
		}
	case *logv1.PairCommand_Announce:
		return pair.Announce{Member: toMember(b.Announce.GetMember())}
	case *logv1.PairCommand_Begin:
		return pair.Begin{}
	case *logv1.PairCommand_Arm:
		return pair.Arm{Host: pair.HostID(b.Arm.GetHost())}
	case *logv1.PairCommand_Expose:
		return pair.Expose{Host: pair.HostID(b.Expose.GetHost()), Cause: b.Expose.GetCause()}
	case *logv1.PairCommand_Promote:
		return pair.Promote{
			To: pair.HostID(b.Promote.GetTo()), Procedure: b.Promote.GetProcedure(), Reason: pair.Reason(b.Promote.GetReason()),
			Forced: b.Promote.GetForced(), Cause: b.Promote.GetCause(), Impact: toImpact(b.Promote.GetToll()),
		}
	case *logv1.PairCommand_Reinstate:
		return pair.Reinstate{Cause: b.Reinstate.GetCause()}
	case *logv1.PairCommand_ReplaceMirror:
		return pair.ReplaceMirror{Member: toMember(b.ReplaceMirror.GetMember()), By: b.ReplaceMirror.GetBy()}
	case *logv1.PairCommand_Remove:
		return pair.Remove{Cause: b.Remove.GetCause()}
	case *logv1.PairCommand_Adopt:
		return pair.Adopt{
			Epoch: protocol.Epoch(b.Adopt.GetEpoch()), Primary: pair.HostID(b.Adopt.GetPrimary()),
			Cause: b.Adopt.GetCause(), Override: b.Adopt.GetOverride(),
			Mirror: pair.HostID(b.Adopt.GetMirror()), Replicas: toReplicas(b.Adopt.GetReplicas()),
		}
	case *logv1.PairCommand_Note:
		return pair.Note{
			Kind: pair.FactKind(b.Note.GetKind()), Cause: b.Note.GetCause(), Host: pair.HostID(b.Note.GetHost()),
			Impact: toImpact(b.Note.GetToll()),
		}
	default:
		return d.decodeSettings(m)
	}
}

// decodeSettings is the second part of decodeBody: mode, policy and procedures.
func (d *decoder) decodeSettings(m *logv1.PairCommand) pair.Body {
	switch b := m.GetBody().(type) {
	case *logv1.PairCommand_SetMode:
		return pair.SetMode{Mode: d.decodeMode(b.SetMode.GetMode()), Pause: toPause(b.SetMode.GetPause())}
	case *logv1.PairCommand_SetPolicy:
		return pair.SetPolicy{Policy: d.decodePolicy(b.SetPolicy.GetPolicy()), By: b.SetPolicy.GetBy()}
	case *logv1.PairCommand_Share:
		return pair.Share{
			Settings: toSettingList(b.Share.GetSettings()), Logins: toLogins(b.Share.GetLogins()), By: b.Share.GetBy(),
		}
	case *logv1.PairCommand_SettleShared:
		return pair.SettleShared{Keep: b.SettleShared.GetKeep(), Cause: b.SettleShared.GetCause()}
	case *logv1.PairCommand_LowerLongest:
		return pair.LowerLongest{To: time.Duration(b.LowerLongest.GetToNs())}
	case *logv1.PairCommand_StartProcedure:
		return pair.StartProcedure{Procedure: d.decodeProcedure(b.StartProcedure.GetProcedure())}
	case *logv1.PairCommand_StepProcedure:
		return pair.StepProcedure{
			ID: b.StepProcedure.GetId(), Step: d.decodeStep(b.StepProcedure.GetStep()),
			Timeout: time.Duration(b.StepProcedure.GetTimeoutNs()), Cause: b.StepProcedure.GetCause(),
		}
	case *logv1.PairCommand_EndProcedure:
		return pair.EndProcedure{
			ID: b.EndProcedure.GetId(), Done: b.EndProcedure.GetDone(), LossUnknown: b.EndProcedure.GetLossUnknown(),
			Reason: pair.Reason(b.EndProcedure.GetReason()), Detail: b.EndProcedure.GetDetail(),
		}
	case *logv1.PairCommand_StartDrill:
		if drill := d.decodeDrill(b.StartDrill.GetDrill()); drill != nil {
			return pair.StartDrill{Drill: *drill}
		}
		return pair.StartDrill{}
	case *logv1.PairCommand_StepDrill:
		return pair.StepDrill{
			ID: b.StepDrill.GetId(), Step: toEnum[pair.DrillStep](d, b.StepDrill.GetStep(), logv1.DrillStep_name),
			Trouble: toTrouble(b.StepDrill.GetTrouble()), Cause: b.StepDrill.GetCause(),
		}
	case *logv1.PairCommand_EndDrill:
		return pair.EndDrill{
			ID: b.EndDrill.GetId(), Done: b.EndDrill.GetDone(), Detail: b.EndDrill.GetDetail(),
			Measured: b.EndDrill.GetMeasured(),
		}
	default:
		return d.decodeReplicaCommand(m)
	}
}

// fromEnum relies on the Go and protobuf enums having the same numbers, which a test checks by name. Zero passes
// in both directions: Apply decides whether a value may be missing, and does so identically on all nodes.
func fromEnum[P ~int32, D ~int](v D, numbers map[int32]string) P {
	if _, ok := numbers[int32(v)]; !ok {
		panic(fmt.Sprintf("ledger: %T %d has no number in the log format", v, int(v)))
	}
	return P(v)
}

func toEnum[D ~int, P ~int32](d *decoder, v P, numbers map[int32]string) D {
	if _, ok := numbers[int32(v)]; !ok {
		d.fail("%T %d is not known to this release", v, v)
	}
	return D(v)
}

//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A rejoin removes data in three ways: it truncates a former primary's binlog, resets a standby's logs, or clones.
// Each first finds the transactions that only this host has, and asks package datadir (rule R28).

// unique describes the transactions that only this copy has.
type unique struct {
	logged, received binlog.Missing // in the binlog, and only in the relay log or truncatedFile
	incomplete       error          // why there may be more
}

// clients measures those that are not the agent's own.
func (u unique) clients() engine.Divergence {
	return binlog.Missing{Transactions: u.transactions()}.Measure(sqlconn.Schema)
}

func (u unique) transactions() []binlog.Transaction {
	return slices.Concat(u.logged.Transactions, u.received.Transactions)
}

// serverState is what a running server has reported of its data. The zero value stands for a stopped server.
type serverState struct {
	tables   binlog.History
	applied  binlog.Position
	received binlog.Position // nil if the server does not know the end of its relay log
	// binlogReverted is true if the tables may hold transactions that neither the server nor its binlog shows.
	binlogReverted bool
	// accepted is true if the primary has not refused its position, nor its tables a transaction, no doubt remains
	// from a power loss, and the copy was cloned in this pair. Otherwise equal GTIDs do not prove equal rows.
	accepted bool
	// aheadOfMirror is true if the copy is a replica whose unique transactions are no sign of a loss.
	aheadOfMirror bool
}

func (f *rejoin) queryServerState(ctx context.Context) (serverState, error) {
	ctx, cancel := context.WithTimeout(ctx, instance.PartnerTimeout)
	defer cancel()
	logged, applied, errState := f.adminConn.GTIDState(ctx)
	at, errStatus := f.adminConn.ReplicaStatus(ctx)
	if err := cmp.Or(errState, errStatus); err != nil {
		return serverState{}, err
	}
	was := f.inst.ReadMeta()
	s := serverState{tables: tableHistory(logged, applied, was.WroteLast()), applied: applied}
	filesInDoubt := was.PowerLost || f.rebootedUnsynced(was) // Both last until the copy has passed its checks.
	mayHaveUnloggedRows := was.ClonedIn == "" || was.ClonedIn != f.peer.Pair
	s.accepted = at.Code != codeNotInLog && at.ApplyError == "" && !filesInDoubt && !mayHaveUnloggedRows
	if at.KnowsRelayEnd() {
		s.received = at.Received
	}
	return s, nil
}

// findUnique compares the logs of the data directory, which is at dir, with the primary's history.
func (f *rejoin) findUnique(dir string, server serverState) (u unique) {
	was := f.withLogPaths(dir)
	var errLogged, errReceived, errTruncated error
	u.logged, errLogged = f.findLogged(was, server)
	if !was.WroteLast() || was.Behind { // Its role changes only when it has caught up.
		u.received, errReceived = f.findReceived(was, server, historyOf(u.logged))
	}
	known := f.up.tables().Merge(historyOf(u.logged))
	u.received, errTruncated = addTruncated(dir, u.received, known)
	u.incomplete = errors.Join(errLogged, errReceived, errTruncated)
	if was.Role != instance.WasMirror { // The scan takes a corrupt event for the torn end of the file.
		last, err := binlog.FindLastCommit(was.Binlog)
		u.incomplete = errors.Join(u.incomplete, err, last.CheckReached(known))
	}
	if server.binlogReverted {
		u.incomplete = errors.Join(u.incomplete, instance.ErrBinlogReverted)
	}
	return u
}

// historyOf returns the history that consists of the missing transactions.
func historyOf(m binlog.Missing) binlog.History {
	h := binlog.History{}
	for _, t := range m.Transactions {
		h[binlog.Source{Domain: t.Domain, Server: t.Server}] = t.Sequence
	}
	return h
}

func (f *rejoin) findLogged(was instance.Meta, server serverState) (m binlog.Missing, err error) {
	primary := f.up.tables()
	if len(server.tables) > 0 && maps.Equal(primary.Merge(server.tables), primary) {
		return m, nil
	}
	files, err := binlog.Files(was.Binlog)
	switch {
	case err != nil || len(files) == 0:
		return m, cmp.Or(err, errors.New("its binary log was not found"))
	case was.Written: // Replicated transactions may follow a local one.
		m, err = binlog.FindMissing(files, primary)
	default:
		m, err = binlog.FindDiverged(files, primary)
	}
	switch {
	case err != nil:
		// A truncation reaches at most into the file before the last.
		return binlog.Missing{Files: files[max(0, len(files)-2):]}, err
	case !m.IsComplete(primary):
		err = errors.New("its binary log does not reach back to a transaction that the primary has")
	case !primary.Merge(historyOf(m)).HasAll(server.tables.End()),
		server.tables == nil && f.rebootedUnsynced(was) && m.Before[0].Server != f.up.position[0].Server:
		err = errors.New("its tables may be ahead of its binary log")
	}
	return m, err
}

// findReceived finds the transactions in the relay log that are neither on the primary nor in except.
func (f *rejoin) findReceived(was instance.Meta, server serverState, except binlog.History) (binlog.Missing, error) {
	if server.received != nil && f.up.tables().HasAll(server.received) {
		return binlog.Missing{}, nil
	}
	files, err := binlog.Files(was.Relay)
	if err != nil || was.Relay == "" {
		return binlog.Missing{}, cmp.Or(err, errors.New("its relay log was not found"))
	}
	return binlog.FindReceived(files, f.up.tables().Merge(except))
}

// decide returns what may happen to the transactions, or engine.ErrKeepsCommits.
func (f *rejoin) decide(ctx context.Context, u unique, server serverState, waiting bool) (datadir.Verdict, error) {
	evidence := datadir.Evidence{
		Requested: f.reclone, NoUniqueCommits: u.incomplete == nil && u.clients().Commits == 0, Unacknowledged: waiting,
		Replicated: f.isReplicated(u, f.inst.ReadMeta()),
	}
	if !evidence.NoUniqueCommits {
		own := server.tables.With(server.received).With(u.logged.Before)
		own = own.Merge(historyOf(u.logged)).Merge(historyOf(u.received))
		if err := f.queryPrimary(ctx); err != nil {
			return datadir.SaveAndWarn, err
		}
		evidence.Own, evidence.Primary = own.Lineage(false), f.up.tables().Lineage(true)
		evidence.Received = historyOf(u.received).With(server.applied).With(server.received).Lineage(false).End()
	}
	verdict, err := f.judge(evidence)
	if err != nil {
		f.refusal = refusal{own: evidence.Own, received: evidence.Received, stamp: stampLogs(f.inst.ReadMeta())}
	}
	return verdict, err
}

// judge is datadir.Decide, with the right cause for a primary whose GTIDs have gone back within one term. A server that
// starts from an older disk has a new server ID.
func (f *rejoin) judge(evidence datadir.Evidence) (datadir.Verdict, error) {
	verdict, err := datadir.Decide(f.peer, evidence)
	term := uint32(evidence.Own.End().Branch)
	sameTerm := term == f.up.position[0].Server || term == f.up.history.End()[0].Server
	if errors.Is(err, engine.ErrKeepsCommits) && sameTerm {
		err = fmt.Errorf("%w, according to the GTIDs of %s, which have gone back without a restart: a binlog is being "+
			"replayed there, or it has resumed from a memory snapshot", engine.ErrKeepsCommits, f.peer.Host)
	}
	return verdict, err
}

// isReplicated reports whether a standby has received all the transactions from a primary. It writes its own under a
// server ID that no primary has used.
func (f *rejoin) isReplicated(u unique, was instance.Meta) bool {
	primary := f.up.tables()
	return was.Role == instance.WasMirror && !was.Written && u.incomplete == nil &&
		!slices.ContainsFunc(u.transactions(), func(t binlog.Transaction) bool {
			return primary[binlog.Source{Domain: t.Domain, Server: t.Server}] == 0
		})
}

// refusal remembers the history of a copy that had to stay as it is.
type refusal struct {
	own      *lineage.History
	received lineage.Point
	stamp    string // of its logs at that time
}

// repeatRefusal fails as long as the last refusal stands. A full rejoin would read the logs in every retry, and
// meanwhile the copy that has the commits could not be promoted.
func (f *rejoin) repeatRefusal(ctx context.Context) error {
	if f.refusal.own == nil || f.refusal.stamp != stampLogs(f.inst.ReadMeta()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, instance.PartnerTimeout)
	defer cancel()
	if err := f.readUpstream(ctx); err != nil {
		return err
	}
	_, err := f.judge(datadir.Evidence{
		Own: f.refusal.own, Received: f.refusal.received, Primary: f.up.tables().Lineage(true), Requested: f.reclone,
	})
	return err
}

// permitTruncation saves the transactions of a stopped former primary that the new primary lacks.
func (f *rejoin) permitTruncation(ctx context.Context) error {
	f.killed.stall.watching.Lock() // watchStall may still be recording the server's exit.
	was := f.inst.ReadMeta()
	f.killed.stall.watching.Unlock()
	if was.Binlog == "" {
		return nil
	}
	var u unique
	u.logged, u.incomplete = f.findLogged(was, serverState{})
	waiting := !was.Alone && !was.Stuck && was.CanceledWaits == 0 && f.waitedForPeer(was)
	verdict, err := f.decide(ctx, u, serverState{}, waiting)
	if err == nil {
		f.tail, err = f.saveUnique(ctx, u, verdict)
	}
	return err
}

// checkTruncation withdraws the claim that the saved transactions were waiting if one has survived the truncation.
// InnoDB had committed it, so a wait had ended without the mirror, and others may have too.
// The metadata keeps the check pending, because a rejoin may be interrupted while the server starts.
func (f *rejoin) checkTruncation(ctx context.Context) error {
	first := f.inst.ReadMeta().Tail
	if first == "" {
		return nil
	}
	server, err := f.queryServerState(ctx)
	if err != nil {
		return err
	}
	if err := f.settleTail(ctx, first, f.up.tables().HasAll(server.tables.End())); err != nil {
		return err
	}
	return f.inst.UpdateMeta(func(n *instance.Meta) { n.Tail = "" })
}

// checkTruncatedFiles is checkTruncation for a stopped copy. A clone replaces its metadata, and with it the pending
// check, so the saved transactions would never be reported.
func (f *rejoin) checkTruncatedFiles(ctx context.Context) error {
	was := f.inst.ReadMeta()
	if was.Tail == "" {
		return nil
	}
	left, unreadable := f.findLogged(was, f.replaced)
	return f.settleTail(ctx, was.Tail, len(left.Transactions) == 0 && unreadable == nil && !f.replaced.binlogReverted)
}

// settleTail selects the transactions that were saved since the directory first for the report. Unless all of them
// were rolled back, they may have been acknowledged.
func (f *rejoin) settleTail(ctx context.Context, first string, rolledBack bool) error {
	all, err := f.listSavedDirs()
	if err != nil {
		return err
	}
	// Each attempt may have saved a directory. The first has all the transactions, so it is the one to report.
	for _, k := range slices.Backward(all) {
		if k.path < first || !k.known || k.ClientTransactions == nil {
			continue
		}
		if k.path != f.tail.Directory {
			f.tail = k.summary
			f.tail.Directory, f.tail.clients.Commits, f.tail.clients.Bytes = k.path, *k.ClientTransactions, k.ClientBytes
			if f.tail.Acknowledged || !f.saved.Acknowledged { // A later attempt may have followed another primary.
				f.saved = f.tail
			}
		}
		if f.tail.unacknowledged() && !rolledBack {
			f.tail.Acknowledged = true
			f.tail.CanceledWaits = -1
			if err := f.replaceSummary(ctx, f.tail); err != nil {
				return err
			}
		}
	}
	f.draftReport()
	return nil
}

// permitRelayReset stops replication, and saves the unapplied transactions that the primary could not send again.
func (f *rejoin) permitRelayReset(ctx context.Context) error {
	if err := f.adminConn.ExecAll(ctx, "stop slave"); err != nil {
		return err
	}
	server, err := f.queryServerState(ctx)
	if err != nil {
		return err
	}
	if err := f.queryPrimary(ctx); err != nil {
		return err
	}
	var u unique
	u.received, err = f.findReceived(f.inst.ReadMeta(), server, server.tables)
	// An unreadable relay log does not matter if the primary is still in the term in which it sent that log.
	if server.tables.End()[0].Server != f.up.position[0].Server &&
		(!errors.Is(err, binlog.ErrEncrypted) || !f.isRelayWithin(ctx, u.received.Files, server)) {
		u.incomplete = err
	}
	verdict, err := f.decide(ctx, u, server, false)
	if err == nil {
		_, err = f.saveUnique(ctx, u, verdict)
	}
	return err
}

// isRelayWithin reports whether every transaction in the relay log is proved to be in the tables or on the primary.
// It asks the server, which can decrypt the files.
func (f *rejoin) isRelayWithin(ctx context.Context, files []string, server serverState) bool {
	known := f.up.tables().Merge(server.tables)
	return !slices.ContainsFunc(files, func(name string) bool {
		received, err := f.adminConn.RelayHistory(ctx, filepath.Base(name))
		return err != nil || !maps.Equal(known.Merge(received), known)
	})
}

// permitClone fails if the data directory must stay. exportReplaced later describes what it holds.
func (f *rejoin) permitClone(ctx context.Context) error {
	f.replaced = serverState{}
	if data, _ := f.inst.DataState(); data != engine.DataPresent {
		return nil
	}
	f.replaced, _ = f.queryServerState(ctx) // The files must do for a server that is stopped or hangs.
	f.replaced.binlogReverted = errors.Is(f.inst.CheckStamps(), instance.ErrBinlogReverted)
	verdict, err := f.decide(ctx, f.findUnique(f.cfg.DataDir, f.replaced), f.replaced, false)
	f.replaced.aheadOfMirror = verdict == datadir.SaveAndNotify
	return err
}

// withLogPaths returns the metadata in dir, with the paths that its logs have there.
func (f *rejoin) withLogPaths(dir string) instance.Meta {
	was := f.inst.ReadMetaIn(dir)
	// Earlier releases did not record the relay log.
	if name := conf.DefaultRelayLog; was.Relay == "" && filesys.Exists(filepath.Join(dir, name+".index")) {
		was.Relay = f.inst.Path(name)
	}
	for _, path := range []*string{&was.Binlog, &was.Relay} {
		if inside, found := strings.CutPrefix(*path, f.cfg.DataDir+"/"); found {
			*path = filepath.Join(dir, inside)
		}
	}
	return was
}

// waitedForPeer reports whether the peer is the mirror for which this former primary's commits waited. Later epochs
// do not matter: if one began with a replica's promotion, the peer has LossAccepted.
func (f *rejoin) waitedForPeer(was instance.Meta) bool {
	onlyPartner := !f.hasReplicas() && was.Epoch == 0
	return onlyPartner || strings.HasPrefix(was.Mirror, f.peer.Host+"=")
}

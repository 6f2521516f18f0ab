//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// A clone's dry run has two uses. Every host runs it for both roles in the background, because the next failover
// exchanges them. And a standby asks for the primary's half before it stops its server. Like a backup request, the
// question and the answer are sleeping statements of the replication account, which sees its own sessions.

const (
	// sourceAnswerTimeout bounds the wait for the primary's answer. Earlier releases send none.
	sourceAnswerTimeout = 5 * time.Second
	sourcePollInterval  = 50 * time.Millisecond
)

// cloneWarnings reports why this host could not send or receive a clone. Its own tables stand for the primary's.
func (e *Engine) cloneWarnings(ctx context.Context, s *sqlconn.Session) []engine.Warning {
	n := &e.notices
	began := clock.Now()
	l, err := e.inst.ReadLayout(ctx)
	if err != nil || began.Before(n.nextCloneCheck) { // startWarnings reports the error.
		return n.clone
	}
	err = e.inst.CheckCloneSource(ctx, s, l)
	if (err != nil && ctx.Err() != nil) || errors.Is(err, sqlconn.ErrNotReady) {
		return n.clone // A timeout or a lost session is no finding, and would stay until the next check.
	}
	n.clone = nil
	if err := cmp.Or(err, l.CheckHiddenDirs()); err != nil {
		n.clone = append(n.clone, newCloneWarning(warning.CloneSourceUnusable, "no host could be cloned from this one", err))
	}
	if err := e.inst.CheckCloneTarget(l); errors.Is(err, instance.ErrMountMoves) {
		n.clone = append(n.clone, newCloneWarning(warning.CloneTargetUnusable, "this host's layout would change", err))
	} else if err != nil {
		n.clone = append(n.clone, newCloneWarning(warning.CloneTargetUnusable, "this host could not be recloned", err))
	} else if lacks, err := filesys.FindShortage(l.SpaceNeeds(l.Measure(l.LinkedDatabases())), false); err != nil {
		n.clone = append(n.clone, checkFailed(warning.CheckFailed, "the space for a clone", err))
	} else if lacks != nil { // Without figures, which would change the text in every round.
		n.clone = append(n.clone, warning.CloneTargetUnusable.With(
			"this host could not be recloned: there is no room for a second copy in "+lacks.Dir,
			"free some space; witness-agent doctor shows how much"))
	}
	n.nextCloneCheck = began.Add(100 * clock.Since(began)) // It examines every file, so it gets 1% of the time.
	return n.clone
}

func newCloneWarning(kind *warning.Kind, effect string, err error) engine.Warning {
	return kind.With(effect+": "+engine.OneLine(err.Error()), "fix it before a rejoin needs a clone")
}

// reserveSpace refuses a clone that the primary could not send or that would not fit, while the server still runs.
func (f *rejoin) reserveSpace(ctx context.Context) error {
	var source backup.Header
	if r, _ := f.findServer(); r != nil { // Otherwise nothing is lost by waiting for the backup's own header.
		var err error
		if source, err = f.askSource(ctx); err != nil {
			f.log.InfoContext(ctx, "the primary's agent has not checked the clone in advance", slog.Any("error", err))
			source = f.estimateSource(ctx)
		}
	}
	if source.Problem != "" {
		return fmt.Errorf("%s cannot send a backup: %s", f.peer.Host, source.Problem)
	}
	return f.inst.CheckRoom(ctx, f.layout.SpaceNeeds(source.MinSize, source.Parts))
}

// estimateSource takes the size of a standby that replicates for the primary's. Any other may be far larger, and must
// not be refused for that.
func (f *rejoin) estimateSource(ctx context.Context) (source backup.Header) {
	ctx, cancel := context.WithTimeout(ctx, quickQueryTimeout)
	defer cancel()
	if status, err := f.adminConn.ReplicaStatus(ctx); err == nil && status.Receiving {
		source.MinSize, source.Parts = f.layout.Measure(f.layout.LinkedDatabases())
	}
	return source
}

// askSource returns the result of the primary's dry run.
func (f *rejoin) askSource(ctx context.Context) (backup.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceAnswerTimeout)
	defer cancel()
	s, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return backup.Header{}, err
	}
	defer s.Close()
	question := backup.Request{Secret: rand.Text(), Linked: f.layout.LinkedDatabases()}
	var asking sync.WaitGroup
	defer func() { cancel(); asking.Wait() }()
	asking.Go(func() { f.postMessage(ctx, f.peer.Address, backup.QuestionMark, question) })
	for clock.Sleep(ctx, sourcePollInterval) == nil {
		all, err := s.Query(ctx, "show full processlist")
		if err != nil {
			return backup.Header{}, err
		}
		for _, found := range all {
			var answer backup.Header
			if found["user"] == f.cfg.ReplicationUser && backup.ParseMessage(found["info"], backup.AnswerMark, &answer) &&
				answer.Secret == question.Secret {
				return answer, nil
			}
		}
	}
	return backup.Header{}, context.Cause(ctx)
}

// answerQuestion runs the primary's half of a dry run for a standby.
func (e *Engine) answerQuestion(ctx context.Context, question backup.Request) {
	ctx, cancel := context.WithTimeout(ctx, 2*sourceAnswerTimeout)
	defer cancel()
	answer := backup.Header{Secret: question.Secret}
	l, err := e.inst.ReadLayout(ctx)
	if err == nil {
		answer.MinSize, answer.Parts = l.Measure(question.Linked)
		err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
			return e.inst.CheckCloneSource(ctx, s, l)
		})
	}
	if err != nil {
		answer.Problem = engine.OneLine(err.Error())
	}
	e.postMessage(ctx, conf.LocalAddress(e.cfg), backup.AnswerMark, answer)
}

// postMessage shows a message in a server's process list for a few seconds.
func (e *Engine) postMessage(ctx context.Context, address, mark string, message any) {
	password, _ := e.inst.ReplicationPassword() // Without it the login fails.
	s, err := e.inst.LogIn(ctx, address, password)
	if err == nil {
		defer s.Close()
		_, err = s.Query(ctx, backup.FormatMessage(mark, message, sourceAnswerTimeout))
	}
	if err != nil && ctx.Err() == nil {
		e.log.InfoContext(ctx, "cannot send a message of a clone's dry run", slog.Any("error", err))
	}
}

package replicas

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// lab is a running fleet, and what must be remembered from one run to the next.
type lab struct {
	*fleet.TwoSites
	options
	north1, north2, north3, south1, south2 *fleet.Host

	conn    *grpc.ClientConn   // to the third site's node, which no fault affects
	rows    map[int64]bool     // what all hosts had after the last run; nil before the first
	history []*witnessv1.Event // as far as it has been read
}

func startLab(ctx context.Context, o options, w row) (*lab, error) {
	opts := fleet.Options{Engine: o.engine, Programs: o.programs, Keep: o.keep, Namespaces: !o.demo, Gates: w.gates}
	if o.keep || o.demo {
		opts.Log = os.Stdout
	}
	t, err := fleet.StartTwoSites(ctx, opts, w.layout)
	if err != nil {
		return nil, err
	}
	conn, err := t.Third.Nodes[0].Connect()
	if err != nil {
		t.Close()
		return nil, err
	}
	return &lab{
		TwoSites: t, options: o, conn: conn, north1: t.Host("north1"), north2: t.Host("north2"),
		north3: t.Host("north3"), south1: t.Host("south1"), south2: t.Host("south2"),
	}, nil
}

func (l *lab) close() {
	if l != nil {
		_ = l.conn.Close()
		l.Close()
	}
}

// requestTimeout is short, because a request may have been forwarded to a leader that is cut off.
const requestTimeout = time.Second

func (l *lab) readPair(ctx context.Context) (*witnessv1.Pair, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := witnessv1.NewAdminServiceClient(l.conn).GetPair(ctx, &witnessv1.GetPairRequest{Pair: l.Pair.Name})
	return response.GetPair(), err
}

// readHistory appends the pair's new events to history.
func (l *lab) readHistory(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for {
		request := &witnessv1.ListEventsRequest{Pair: l.Pair.Name, Limit: 100, After: new(uint64)}
		if n := len(l.history); n > 0 {
			*request.After = l.history[n-1].GetSequence()
		}
		response, err := witnessv1.NewAdminServiceClient(l.conn).ListEvents(ctx, request)
		if err != nil || len(response.GetEvents()) == 0 {
			return err
		}
		l.history = append(l.history, response.GetEvents()...)
	}
}

// saveLogs keeps all logs, the pair's state and its history.
func (l *lab) saveLogs(ctx context.Context, id runID) error {
	if l.logs == "" {
		return nil
	}
	var text strings.Builder
	shown, err := l.Ctl(ctx, "pair", "show", l.Pair.Name)
	text.WriteString(shown)
	if err = errors.Join(err, l.readHistory(ctx)); err != nil {
		fmt.Fprintln(&text, err)
	}
	for _, e := range l.history {
		fmt.Fprintln(&text, e.GetAt().AsTime().Format("15:04:05.000"), e.GetKind(), e.GetCause())
	}
	dir := filepath.Join(l.logs, fmt.Sprintf("%s-%s-%d", id.Engine, id.Row, id.Number))
	return errors.Join(l.SaveLogs(dir, l.Pair), os.WriteFile(filepath.Join(dir, "pair"), []byte(text.String()), 0o644))
}

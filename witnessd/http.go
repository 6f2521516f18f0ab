package witnessd

import (
	"net/http"
	"time"

	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
	"github.com/witnessd/witnessd/witnessd/metrics"
)

// httpServer returns the server for /metrics, /healthz and the optional console. /healthz returns 200 while this
// node can serve agents and clients, and 503 otherwise.
func (n *Node) httpServer(m *metrics.Recorder) *http.Server {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics.Handler(n.registry, n.rpc))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		if stall := n.health.stall.Load(); stall != nil {
			http.Error(w, "this node makes no progress: "+(*stall).Error(), http.StatusServiceUnavailable)
			return
		}
		if !n.rpc.Ready() {
			http.Error(w, "no leader is known", http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	})
	if n.console != nil {
		mux.Handle("/", n.console)
	}
	return connlimit.NewHTTPServer(mux, m.TurnedAway, n.log)
}

// metricSources returns the state that the node's gauges read.
func (n *Node) metricSources() metrics.Sources {
	return metrics.Sources{
		NodeID: n.config.Node, Ledger: n.ledger, Store: n.store, Server: n.rpc, Identity: n.identity,
		DiskFree:        n.freeSpace.Load,
		DroppedLogLines: logqueue.Of(n.log).Dropped,
		LastBackup:      func() time.Time { return n.backups.state.Load().last },
		BackupInterval:  n.backups.config.Interval,
	}
}

package health

import (
	"log/slog"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
)

// ProcessWarnings returns the warnings about the agent itself, which apply to all its instances and its cluster.
func ProcessWarnings(own *certificate.Own, log *slog.Logger) (list []lease.Warning) {
	if text := own.Warning(); text != "" {
		list = append(list, warning.HostCertificate.With(text, ""))
	}
	if trouble := logqueue.Of(log).Trouble(); trouble != "" {
		list = append(list, warning.LogBlocked.With("the agent's log "+trouble, logqueue.Remedy))
	}
	return list
}

//go:build linux

package upgrade

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

var _ engine.CertificateProvider = (*Engine)(nil)

// ServerCertificate implements [engine.CertificateProvider].
func (e *Engine) ServerCertificate(ctx context.Context) ([]byte, error) {
	return e.server().ServerCertificate(ctx)
}

// moveCertificates gives the new version the agent's certificate and pins, so that it has TLS from its first start.
func (j *job) moveCertificates() error { return moveCertificates(j.old.Cfg.DataDir, j.DataDir) }

// restoreCertificates undoes moveCertificates.
func (j *job) restoreCertificates() error { return moveCertificates(j.DataDir, j.old.Cfg.DataDir) }

func moveCertificates(fromDataDir, toDataDir string) error {
	from := fromDataDir + agentfile.TLS
	to := toDataDir + agentfile.TLS
	if !filesys.Exists(from) || filesys.Exists(to) {
		return nil
	}
	return move(from, to)
}

package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/witnessd/witnessd/internal/identity"
)

// TLSError is a certificate problem and its remedy.
type TLSError struct {
	error
	Remedy string
}

func (e *TLSError) Unwrap() error { return e.error }

// explainHandshake returns a TLSError for a failed handshake, or nil if the network was the cause.
func explainHandshake(err error) error {
	if alert := identity.Refusal(err); alert != nil {
		return &TLSError{
			fmt.Errorf("the peer rejected this host's certificate (%w): check whether it has expired or was revoked, and "+
				"whether the peer trusts its CA", alert),
			"get this host a new certificate and the current ca.crt: run witnessctl certs host, or move its tls.* and " +
				"ca.crt away and run witness-agent enroll",
		}
	}
	if _, network := errors.AsType[net.Error](err); network || errors.Is(err, io.EOF) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, context.Canceled) {
		return nil
	}
	if _, plain := errors.AsType[tls.RecordHeaderError](err); plain {
		return &TLSError{
			fmt.Errorf("it does not use TLS: was it started with --insecure? (%w)", err),
			"start it without --insecure, or fix the address if something else listens there",
		}
	}
	return &TLSError{
		fmt.Errorf("this host rejected the peer's certificate: %w", err),
		"check the address, and that both sides have the current ca.crt and a certificate from that CA " +
			"(docs/guides/certificates.md)",
	}
}

// preferTLSError replaces err with the handshake failure that caused it, if any.
func preferTLSError(o *identity.Obstacle, err error) error {
	if why := o.Err(); why != nil && err != nil {
		return why
	}
	return err
}

// Package admission forwards to internal/admission.
//
// Deprecated: this path only keeps programs written for release 0.2.0 compiling.
package admission

import (
	"log/slog"
	"net"
	"net/http"

	"google.golang.org/grpc/credentials"

	"github.com/witnessd/witnessd/internal/admission"
)

// Conn is [admission.Conn].
type Conn = admission.Conn

// Limits is [admission.Limits].
type Limits = admission.Limits

// Listener is [admission.Listener].
type Listener = admission.Listener

// Options is [admission.Options].
type Options = admission.Options

// Constants of release 0.2.0.
const (
	Calls           = admission.Calls
	Connections     = admission.Connections
	FailedHandshake = admission.FailedHandshake
	Handshakes      = admission.Handshakes
	Message         = admission.Message
	Pings           = admission.Pings
	Web             = admission.Web
)

// Inside calls [admission.ServerCredentials].
func Inside() credentials.TransportCredentials { return admission.ServerCredentials() }

// Listen calls [admission.Listen].
func Listen(l net.Listener, o Options) *Listener { return admission.Listen(l, o) }

// NetworkOf calls [admission.NetworkOf].
func NetworkOf(from string) string { return admission.NetworkOf(from) }

// NewWeb calls [admission.NewHTTPServer].
func NewWeb(h http.Handler, turned func(why string), log *slog.Logger) *http.Server {
	return admission.NewHTTPServer(h, turned, log)
}

package rpc

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// These trailers repeat a refusal's ErrorInfo for clients without the google.rpc schemas. The node that the client has
// called derives them from the final status. A forwarded call thus gets them exactly once, whatever the leader's
// release, and an attempt that was retried leaves none behind.
const (
	reasonTrailer = "witness-reason"
	remedyTrailer = "witness-do"
)

func addTrailersUnary(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	response, err := handler(ctx, req)
	if err != nil {
		_ = grpc.SetTrailer(ctx, refusalTrailers(err)) // fails only if the client has gone
	}
	return response, err
}

func addTrailersStream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	err := handler(srv, ss)
	if err != nil {
		ss.SetTrailer(refusalTrailers(err))
	}
	return err
}

// refusalTrailers returns nothing for an error that is not a refusal.
func refusalTrailers(err error) metadata.MD {
	info := apierr.InfoOf(err)
	trailers := metadata.MD{}
	for key, value := range map[string]string{reasonTrailer: info.GetReason(), remedyTrailer: info.GetMetadata()["do"]} {
		if value != "" {
			trailers.Set(key, percentEncode(value))
		}
	}
	return trailers
}

// percentEncode escapes what a trailer cannot hold: all but printable ASCII, and a space at either end. A client would
// reset the stream over one such byte, and lose the status with it.
func percentEncode(text string) string {
	var b strings.Builder
	for i, c := range []byte(text) {
		outerSpace := c == ' ' && (i == 0 || i == len(text)-1)
		if c < ' ' || c > '~' || c == '%' || outerSpace {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

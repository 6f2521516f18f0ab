package cli

import (
	"cmp"
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/client"
)

// This file describes the errors of package client for users of witnessctl.

// describeRPCError returns the text of an error. It explains a node's internal error, and a method that the node lacks.
func describeRPCError(err error) string {
	switch st := nodeFault(err); {
	case st == nil:
		return err.Error()
	case st.Code() == codes.Unimplemented:
		return "the witness does not support this call: it is older than witnessctl"
	default:
		return fmt.Sprintf("%s (%s)", st.Message(), st.Code())
	}
}

// rpcRemedy returns what to do about those two errors, and "" for any other.
func rpcRemedy(err error) string {
	st := nodeFault(err)
	switch {
	case st == nil:
		return ""
	case st.Code() == codes.Unimplemented:
		return "upgrade the nodes; witnessctl status shows their versions"
	}
	node := ""
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			node = info.GetMetadata()["node"]
		}
	}
	return "see the log of node " + cmp.Or(node, "that answered") + ", or try another node with --endpoint"
}

// lastRPCError describes the failures behind a client's most recent retry, or returns "" if there was none.
func lastRPCError(c *client.Client) string {
	if err := c.LastError(); err != nil {
		return err.Error()
	}
	return ""
}

// retryRemedy describes a failed attempt after which another node is tried.
func retryRemedy(a client.Attempt) string {
	return a.Endpoint + " " + a.Detail + ": trying another node"
}

// nodeFault returns the gRPC status of an error that package client has not classified, or nil.
func nodeFault(err error) *status.Status {
	classified := errors.As(err, new(*client.RefusalError)) || errors.As(err, new(*client.UnavailableError)) ||
		errors.As(err, new(*client.CanceledError))
	if st, ok := status.FromError(err); ok && !classified {
		return st
	}
	return nil
}

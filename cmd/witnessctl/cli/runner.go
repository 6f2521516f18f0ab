// Package cli implements the commands of witnessctl, one per file. They call the public API through package client, and
// format the responses with package view.
package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// runner holds the state of one invocation.
type runner struct {
	environment
	globals  globalFlags
	settings *Settings         // loaded on first use
	nodes    *client.Client    // created on first use
	who      identity.Identity // from the client certificate; zero if there is none
	progress *progressPrinter
	lines    int          // lines printed since the last warnInsecure
	changes  view.Changes // merges printed events with their audit records

	waitTimeout time.Duration // of --wait; 0: no limit
	// filterResponse, unless nil, edits each response before the command sees it.
	filterResponse func(proto.Message)
}

// Run executes a command line with the standard streams and environment of the process, and returns the exit code.
func Run(ctx context.Context, args []string) int { return execute(ctx, systemEnvironment(), args) }

// execute runs one command line and returns the exit code.
func execute(ctx context.Context, s environment, args []string) int {
	r := &runner{environment: s}
	return r.reportError(r.runCommandLine(wire.AcceptTeamScope(ctx), args))
}

// runCommandLine returns the command that args name, and its error.
func (r *runner) runCommandLine(ctx context.Context, args []string) (*cobra.Command, error) {
	s := r.environment
	r.progress = newProgressPrinter(s.err, s.errTerminal, func() int {
		width, _ := s.size()
		return width
	})
	root := r.rootCommand()
	root.SetArgs(append([]string{}, args...)) // with nil, cobra would use os.Args
	root.SetIn(s.in)
	root.SetOut(s.out)
	root.SetErr(s.err)
	addCompletionCommand(root)
	r.configureHelp(root)
	cmd, err := root.ExecuteContextC(ctx)
	if r.nodes != nil {
		err = errors.Join(err, r.nodes.Close())
	}
	return cmd, err
}

// commandFunc is the body of a command.
type commandFunc func(ctx context.Context, args []string) error

// commandError wraps an error from a command's body. Any other error comes from cobra and is a usage error.
type commandError struct {
	what  string
	about errorSubject
	err   error
}

func (a *commandError) Error() string { return a.what + ": " + a.err.Error() }
func (a *commandError) Unwrap() error { return a.err }

// runE adapts a command's body to cobra. It loads the settings first, and adds context to errors.
func (r *runner) runE(do commandFunc) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		r.waitTimeout = cmdline.WaitTimeout(cmd.Flags())
		_, err := r.loadSettings()
		if err == nil {
			err = checkUTF8(cmd, args)
		}
		if err == nil {
			err = do(cmd.Context(), args)
		}
		if err == nil {
			return nil
		}
		what := strings.TrimPrefix(cmd.CommandPath(), program+" ")
		return &commandError{strings.Join(append([]string{what}, args...), " "), r.findSubject(cmd, args, err), err}
	}
}

// findSubject returns the target of a command that has failed, with similar names if it does not exist.
func (r *runner) findSubject(cmd *cobra.Command, args []string, err error) (s errorSubject) {
	switch parent := cmd.Parent(); {
	case parent == nil:
	case (parent.Name() == "pair" || parent.Name() == "replica") && len(args) > 0:
		s.Pair = args[0]
	case parent.Name() == "cluster":
		s.Cluster = cmp.Or(cmd.Flags().Arg(0), "NAME")
	case parent.Name() == "node":
		s.Nodes = true
	case cmd.Flags().Changed("cluster"):
		s.Cluster = cmd.Flag("cluster").Value.String()
	}
	switch no, ok := errors.AsType[*client.RefusalError](err); {
	case !ok, no.Reason != "UNKNOWN_PAIR" && no.Reason != "UNKNOWN_CLUSTER":
	case s.Cluster != "":
		s.Similar = findSimilar(r.listClustersQuickly(cmd), s.Cluster)
	default:
		s.Similar = findSimilar(r.listPairsQuickly(cmd), cmp.Or(no.Metadata["pair"], s.Pair))
		s.Misnamed = slices.ContainsFunc(r.listClustersQuickly(cmd),
			func(c view.Cluster) bool { return c.GetName() == s.Pair })
	}
	return s
}

// apiClient returns the client for the witness, and creates it on first use.
func (r *runner) apiClient() (*client.Client, error) {
	if r.nodes != nil {
		return r.nodes, nil
	}
	s, err := r.loadSettings()
	if err != nil {
		return nil, err
	}
	who, err := r.loadCredentials(s)
	if err != nil {
		return nil, err
	}
	nodes, err := client.New(client.Config{
		Endpoints: s.Endpoints, Dial: r.dial, Credentials: who, UserAgent: program,
		OnRetry: func(a client.Attempt) { r.progress.printNote(retryRemedy(a)) },
	})
	if err != nil {
		return nil, cmdline.UsageErrorf("%v", err)
	}
	r.nodes = nodes
	return nodes, nil
}

// callUnary makes one call on the first node that responds, and retries the refusals in retryOn.
func callUnary[C, Q, A any](
	ctx context.Context, r *runner, service func(grpc.ClientConnInterface) C,
	method func(C, context.Context, *Q, ...grpc.CallOption) (*A, error), request *Q, retryOn ...string,
) (*A, error) {
	nodes, err := r.apiClient()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.settings.Timeout)
	defer cancel()
	defer r.progress.Start(func() string {
		if tried := lastRPCError(nodes); tried != "" {
			return "no response from the witness yet: " + tried
		}
		return "no response from the witness yet"
	})()
	// Every request that witnessctl sends is safe to repeat; see startProcedure.
	response, err := method(service(nodes), ctx, request, client.Idempotent(), client.RetryOn(retryOn...))
	if m, ok := any(response).(proto.Message); ok && err == nil && r.filterResponse != nil {
		r.filterResponse(m)
	}
	return response, err
}

// callAdmin calls a method of AdminService.
func callAdmin[Q, A any](
	ctx context.Context, r *runner,
	method func(witnessv1.AdminServiceClient, context.Context, *Q, ...grpc.CallOption) (*A, error),
	request *Q, retryOn ...string,
) (*A, error) {
	return callUnary(ctx, r, witnessv1.NewAdminServiceClient, method, request, retryOn...)
}

// adminStream returns a function that opens an AdminService stream on a connection.
func adminStream[Q, A any](
	method func(witnessv1.AdminServiceClient, context.Context, *Q, ...grpc.CallOption) (
		grpc.ServerStreamingClient[A], error),
	request *Q,
) func(context.Context, grpc.ClientConnInterface) (grpc.ServerStreamingClient[A], error) {
	return func(ctx context.Context, conn grpc.ClientConnInterface) (grpc.ServerStreamingClient[A], error) {
		return method(witnessv1.NewAdminServiceClient(conn), ctx, request)
	}
}

// callWitness calls a method of WitnessService.
func callWitness[Q, A any](
	ctx context.Context, r *runner,
	method func(witnessv1.WitnessServiceClient, context.Context, *Q, ...grpc.CallOption) (*A, error), request *Q,
) (*A, error) {
	return callUnary(ctx, r, witnessv1.NewWitnessServiceClient, method, request)
}

// pageWidth is the line width for pipes and files, which people read in a pager or an email.
const pageWidth = 100

// outputWidth returns the maximum line length, or 0 for no limit.
func (r *runner) outputWidth() int {
	if r.outTerminal {
		width, _ := r.size()
		return cmp.Or(width, pageWidth) // a serial console reports no size
	}
	if width, err := strconv.Atoi(r.getenv("COLUMNS")); err == nil && width >= 0 {
		return width
	}
	return pageWidth
}

// newView returns a view for stdout.
func (r *runner) newView() view.View {
	screen := table.Screen{Width: r.outputWidth(), Color: r.outTerminal && r.settings.Color, Paper: !r.outTerminal}
	return view.View{Zone: r.zone, NoPairs: emptyListText(r.who), Screen: screen}
}

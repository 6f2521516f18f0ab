package agentcmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const writablePollInterval = 100 * time.Millisecond

func breakGlassCommand() *cobra.Command {
	var path string
	var req agent.BreakGlassRequest
	cmd := &cobra.Command{
		Use:   "break-glass [INSTANCE]",
		Short: "make this host accept writes alone, when the witness and the partner are both lost",
		Long: `Make this host's database accept writes without the witness and without its partner. Run it as root on the
surviving host, primary or mirror, while its agent runs. It refuses while the witness or the partner's agent answers.

You must type the partner's name. By that you state that the partner is switched off, and that it will stay off until
the witness has recorded this (a BREAK_GLASS event). If that is not true, both hosts may accept writes, and the
partner's are discarded from the database when the two meet. If the pair has spares, the same applies to each of them:
type all names, separated by commas. A replica refuses this command.

The host keeps serving across restarts and reboots, and tells the witness and the partner at first contact.
The command exits with 0 when clients can commit. You may repeat it.`,
		Example: `  witness-agent break-glass
  witness-agent break-glass main --host-off db2`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := config.Load(path)
			if err != nil {
				return cmdline.WrapUsage(err)
			}
			if len(args) > 0 {
				req.Instance = args[0]
			}
			req.Instance, err = breakGlass(cmd, c.RunDir, req)
			if err != nil {
				return err
			}
			return awaitWritable(cmd.Context(), cmd.OutOrStdout(), c.RunDir, req.Instance, cmdline.WaitTimeout(cmd.Flags()))
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.Flags().StringVar(&req.PartnerOff, "host-off", "", "confirm without a prompt that these `hosts` are off")
	cmdline.DefineWait(cmd.Flags(), nil, 2*time.Minute, "wait until the database accepts writes")
	return cmd
}

// breakGlass gets the operator's confirmation and sends it to the agent. It returns the instance's name.
func breakGlass(cmd *cobra.Command, runDir string, req agent.BreakGlassRequest) (string, error) {
	ask := func(req agent.BreakGlassRequest) (agent.BreakGlassStatus, error) {
		st, err := agent.BreakGlass(cmd.Context(), runDir, req)
		if err == nil && st.Refusal != "" {
			err = fmt.Errorf("break glass refused, nothing was changed: %s", st.Refusal)
		}
		return st, err
	}
	st, err := ask(agent.BreakGlassRequest{Instance: req.Instance})
	if err != nil || st.Broken {
		return st.Instance, err
	}
	_, _ = fmt.Fprint(cmd.ErrOrStderr(), breakGlassRisks(st))
	if req.PartnerOff == "" {
		subject := "it is"
		if st.Spares != "" {
			subject = "they are"
		}
		_, _ = fmt.Fprintf(cmd.ErrOrStderr(), "Type %s to state that %s off, and will stay off until the witness has "+
			"recorded this: ", listHostsOff(st), subject)
		req.PartnerOff = readLine(cmd.Context(), cmd.InOrStdin())
		if req.PartnerOff == "" {
			return "", errors.New("break glass not confirmed, nothing was changed")
		}
	}
	_, err = ask(req)
	return st.Instance, err
}

// listHostsOff returns the hosts that must be off, as the operator types them.
func listHostsOff(st agent.BreakGlassStatus) string {
	return strings.TrimSuffix(st.Partner+","+st.Spares, ",")
}

func breakGlassRisks(st agent.BreakGlassStatus) string {
	loss := fmt.Sprintf("This host is the mirror of %[1]s. If %[2]s was running without a synchronous standby, the "+
		"commits that it acknowledged alone are lost.", st.Pair, st.Partner)
	if st.Primary {
		loss = fmt.Sprintf("This host is the last primary of %[1]s that it knows of. If %[2]s has taken over since, the "+
			"commits that it acknowledged are lost.", st.Pair, st.Partner)
	}
	if st.Spares != "" {
		loss += fmt.Sprintf("\nThe witness may also have promoted a spare (%s). Its commits are then lost too, and it "+
			"accepts writes unless it is off.", st.Spares)
	}
	return fmt.Sprintf("%s\nIf a witness node still runs, it has the last recorded state: "+
		"witnessctl pair show %s --stale\n"+
		"Do not continue if an operator has promoted another host or broken glass while this one was away,\n"+
		"or if this host was reverted to a snapshot from before an earlier break glass.\n"+
		"If %s runs or starts, both hosts may accept writes.\n", loss, st.Pair, st.Partner)
}

// readLine returns "" if ctx is canceled first. The program catches SIGINT, so a plain read could not be
// interrupted.
func readLine(ctx context.Context, in io.Reader) string {
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()
	select {
	case line := <-typed:
		return line
	case <-ctx.Done():
		return ""
	}
}

// writablePolls is how many polls in a row must find the database writable. The agent needs that long to notice that
// its test commit does not complete.
const writablePolls = 25

// awaitWritable waits for the result of a break glass, and returns an error unless clients can commit.
func awaitWritable(ctx context.Context, out io.Writer, runDir, instance string, timeout time.Duration) error {
	st, writable, err := pollWritable(ctx, runDir, instance, timeout)
	switch {
	case err != nil:
		return err
	case writable && !st.Broken:
		_, err := fmt.Fprintf(out, "%s accepts writes on this host. The witness or the partner has responded meanwhile; "+
			"check witnessctl pair show %[1]s before you start %s.\n", st.Pair, listHostsOff(st))
		return err
	case writable:
		_, err := fmt.Fprintf(out, "%s accepts writes on this host, without a standby.\nKeep %s off until the witness is "+
			"back and witnessctl events shows BREAK_GLASS for %[1]s.\n", st.Pair, listHostsOff(st))
		return err
	case st.Broken:
		return fmt.Errorf("the host may now run standalone, but its database does not accept writes yet: %s; the agent "+
			"keeps trying, see its log", cmp.Or(st.Problem, "it is starting, or completes no commit"))
	case st.MayWrite:
		return fmt.Errorf("break glass is no longer in force, because the witness or the partner has responded, and the "+
			"database does not accept writes; see witnessctl pair show %s", st.Pair)
	default:
		return fmt.Errorf("break glass is no longer in force: %s", cmp.Or(st.Refusal,
			"the agent restarted before it took effect, or the witness or the partner responded; run this command again"))
	}
}

// pollWritable polls the agent until the database stays writable, the host may no longer write, or the timeout
// expires. It returns the last status.
func pollWritable(
	ctx context.Context, runDir, instance string, timeout time.Duration,
) (st agent.BreakGlassStatus, writable bool, err error) {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for polls := 0; ; {
		if st, err = agent.BreakGlass(ctx, runDir, agent.BreakGlassRequest{Instance: instance}); err != nil {
			return st, false, err
		}
		until := ctx // The timeout does not cut the confirmation off.
		polls++
		if !st.Writable {
			polls = 0
			until = waiting
		}
		writable = polls >= writablePolls
		canceled := !st.Broken && !st.MayWrite // The witness may record the break glass before the database is up.
		if writable || canceled || clock.Sleep(until, writablePollInterval) != nil {
			return st, writable, nil
		}
	}
}

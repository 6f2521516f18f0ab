package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// completionTimeout limits the delay after the user presses the tab key.
const completionTimeout = time.Second

// registerCompletion sets the completion function of a flag.
func registerCompletion(cmd *cobra.Command, flag string, f cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(flag, f); err != nil {
		panic(err) // programming error: the flag is not defined
	}
}

// listPairsQuickly returns the pairs from one node's local state, which is fast and good enough for suggestions. It
// ignores errors, because a shell cannot display them.
func (r *runner) listPairsQuickly(cmd *cobra.Command) []*witnessv1.Pair {
	if _, err := r.loadSettings(); err != nil {
		return nil
	}
	r.settings.Timeout = min(r.settings.Timeout, completionTimeout)
	a, err := callAdmin(cmd.Context(), r, witnessv1.AdminServiceClient.ListPairs, &witnessv1.ListPairsRequest{Stale: true})
	if err != nil {
		return nil
	}
	view.SetAsOf(a.GetPairs(), a.GetAsOf())
	return a.GetPairs()
}

// listClustersQuickly is listPairsQuickly for clusters.
func (r *runner) listClustersQuickly(cmd *cobra.Command) []view.Cluster {
	if _, err := r.loadSettings(); err != nil {
		return nil
	}
	r.settings.Timeout = min(r.settings.Timeout, completionTimeout)
	clusters, _ := r.listClusters(cmd.Context(), true)
	return clusters
}

// maxSuggestions limits the similar names in an error message.
const maxSuggestions = 3

// findSimilar returns the names that resemble a misspelled one, using cobra's command suggestions.
func findSimilar[T interface{ GetName() string }](list []T, name string) []string {
	all := &cobra.Command{SuggestionsMinimumDistance: 2}
	for _, one := range list {
		all.AddCommand(&cobra.Command{Use: one.GetName(), Run: func(*cobra.Command, []string) {}})
	}
	near := all.SuggestionsFor(name)
	return near[:min(len(near), maxSuggestions)]
}

// addCompletionCommand adds cobra's completion command and makes it reject unknown shells. Call it after SetOut,
// because cobra captures the writer here.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" {
			cmd.Args = cobra.ArbitraryArgs
			cmd.RunE = missingShell
			cmd.Short = "print a shell completion script"
			for _, shell := range cmd.Commands() {
				shell.Short = "print the completion script for " + shell.Name()
			}
		}
	}
}

func missingShell(cmd *cobra.Command, args []string) error {
	const shells = "bash, zsh, fish or powershell"
	if len(args) > 0 {
		return fmt.Errorf("%s takes %s, not %q", cmd.CommandPath(), shells, args[0])
	}
	return fmt.Errorf("%s needs a shell: %s", cmd.CommandPath(), shells)
}

func (r *runner) completePair(
	cmd *cobra.Command, args []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	// A pair name is the first argument, except as the value of events --pair.
	if len(args) > 0 && cmd.Name() != "events" {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var found []cobra.Completion
	for _, p := range r.listPairsQuickly(cmd) {
		if strings.HasPrefix(p.GetName(), prefix) {
			found = append(found, cobra.CompletionWithDesc(p.GetName(), view.StateOf(p).Word+", primary "+p.GetPrimary()))
		}
	}
	return found, cobra.ShellCompDirectiveNoFileComp
}

func (r *runner) completeCluster(
	cmd *cobra.Command, args []string, prefix string,
) (found []cobra.Completion, _ cobra.ShellCompDirective) {
	for _, c := range r.listClustersQuickly(cmd) {
		if len(args) == 0 && strings.HasPrefix(c.GetName(), prefix) {
			found = append(found, cobra.CompletionWithDesc(c.GetName(), strings.Join(c.Hosts(), " and ")))
		}
	}
	return found, cobra.ShellCompDirectiveNoFileComp
}

// completeClusterNode offers the hosts of the cluster that was named.
func (r *runner) completeClusterNode(
	cmd *cobra.Command, args []string, prefix string,
) (found []cobra.Completion, _ cobra.ShellCompDirective) {
	for _, c := range r.listClustersQuickly(cmd) {
		if slices.Contains(args, c.GetName()) || slices.Contains(args, c.GetId()) {
			found = slices.DeleteFunc(c.Hosts(), func(host string) bool { return !strings.HasPrefix(host, prefix) })
		}
	}
	return found, cobra.ShellCompDirectiveNoFileComp
}

// completeHost offers the hosts of the pair that was named.
func (r *runner) completeHost(
	cmd *cobra.Command, args []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	return r.suggestHosts(cmd, args, prefix, false), cobra.ShellCompDirectiveNoFileComp
}

// completeReplica offers the replicas of the pair that was named.
func (r *runner) completeReplica(
	cmd *cobra.Command, args []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	return r.suggestHosts(cmd, args, prefix, true), cobra.ShellCompDirectiveNoFileComp
}

func (r *runner) suggestHosts(cmd *cobra.Command, args []string, prefix string, onlyReplicas bool) []cobra.Completion {
	var found []cobra.Completion
	for _, p := range r.listPairsQuickly(cmd) {
		if len(args) == 0 || (args[0] != p.GetName() && args[0] != p.GetId()) {
			continue
		}
		for _, m := range view.AllMembers(p) {
			if host := m.GetHost(); strings.HasPrefix(host, prefix) && (!onlyReplicas || view.FindReplica(p, host) != nil) {
				found = append(found, cobra.CompletionWithDesc(host, view.Role(p, host)))
			}
		}
	}
	return found
}

// completeProcedure offers the running procedures, then the last finished one of each pair.
func (r *runner) completeProcedure(
	cmd *cobra.Command, args []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var under, ended []cobra.Completion
	for _, p := range r.listPairsQuickly(cmd) {
		if q := p.GetProcedure(); q != nil && strings.HasPrefix(q.GetId(), prefix) {
			under = append(under, cobra.CompletionWithDesc(q.GetId(), view.Kind(q.GetKind())+" of "+p.GetName()))
		}
		if q := p.GetLast().GetProcedure(); q != nil && strings.HasPrefix(q.GetId(), prefix) {
			ended = append(ended, cobra.CompletionWithDesc(q.GetId(), view.Kind(q.GetKind())+" of "+p.GetName()+", ended"))
		}
	}
	return slices.Concat(under, ended), cobra.ShellCompDirectiveNoFileComp
}

func (r *runner) completeNode(
	cmd *cobra.Command, args []string, prefix string,
) ([]cobra.Completion, cobra.ShellCompDirective) {
	if _, err := r.loadSettings(); err != nil || len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	r.settings.Timeout = min(r.settings.Timeout, completionTimeout)
	a, err := callWitness(cmd.Context(), r, witnessv1.WitnessServiceClient.GetStatus, &witnessv1.GetStatusRequest{})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var found []cobra.Completion
	for _, n := range a.GetNodes() {
		if strings.HasPrefix(n.GetId(), prefix) {
			found = append(found, n.GetId())
		}
	}
	return found, cobra.ShellCompDirectiveNoFileComp
}

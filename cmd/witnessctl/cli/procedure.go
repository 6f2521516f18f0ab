package cli

import "github.com/spf13/cobra"

func (r *runner) procedureCommand() *cobra.Command {
	return groupCommand("procedure", "show and wait for operations such as switchovers",
		"A procedure is a multi-step operation, such as a switchover. It runs in the witness, independently of witnessctl.",
		r.procedureShow(), r.procedureWait())
}

package nodecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/witnessd"
)

func configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "config", Short: "check the configuration or print example files", Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var path string
	check := &cobra.Command{
		Use:   "check",
		Short: "validate the configuration file and print it with defaults filled in",
		Args:  usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := loadConfig(path)
			if err != nil {
				return err
			}
			text, err := c.Print()
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), text)
			cmd.PrintErrf("%s is valid\n", path)
			if problem := checkCertificate(c); problem != nil {
				cmd.PrintErrf("warning: correct the certificate files before you start this node: %v\n", problem)
			}
			return err
		},
	}
	check.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	cmd.AddCommand(check,
		printCommand("example", "print an annotated configuration with every key and its default", deploy.NodeConfig),
		printCommand("unit", "print the systemd unit for a node", deploy.NodeUnit))
	return cmd
}

// checkCertificate returns what is wrong with the installed certificate files. A missing certificate is no error,
// because a configuration is often checked before the certificate is issued, or on another machine.
func checkCertificate(c witnessd.Config) error {
	if _, err := os.Stat(c.TLS.Cert); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	k, err := identity.Open(c.TLS, identity.Node, nil)
	if err != nil {
		return err
	}
	if name := k.Self().Name; name != c.Node {
		return fmt.Errorf("certificate %s was issued for node %s, not %s", c.TLS.Cert, name, c.Node)
	}
	return errors.Join(k.OutOfDate(), k.Unusable())
}

// printCommand returns a command that prints a fixed text.
func printCommand(use, short, text string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		},
	}
}

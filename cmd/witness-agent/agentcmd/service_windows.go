package agentcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/eventlog"
	"golang.org/x/sys/windows/svc/mgr"

	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
)

// defaultConfig is where an installation puts the configuration.
const defaultConfig = `C:\ProgramData\witnessd\witness-agent.yaml`

// serviceName is the agent's name with the service control manager, and its source in the event log.
const serviceName = "witness-agent"

const (
	// restartDelay is how long Windows waits before it restarts a failed agent. It is within the shortest lease.
	restartDelay = time.Second
	// stopTimeout bounds the wait for the service to stop.
	stopTimeout = 20 * time.Second
)

func serviceCommands() []*cobra.Command {
	cmd := &cobra.Command{Use: "service", Short: "manage the agent's Windows service"}
	cmd.AddCommand(serviceInstall(), serviceRun(),
		serviceVerb("uninstall", "remove the service and leave the databases running", uninstallService),
		serviceVerb("start", "start the service", func(s *mgr.Service) error { return s.Start() }),
		serviceVerb("stop", "stop the service and leave the databases running; restart it within the lease",
			stopService),
		serviceVerb("status", "show whether the service is running", printStatus))
	return []*cobra.Command{cmd}
}

func serviceInstall() *cobra.Command {
	var path, account, passwordFile string
	cmd := &cobra.Command{
		Use:   "install",
		Short: "install the agent as a Windows service that starts at boot and is restarted when it fails",
		Long: `Install the agent as a Windows service. It starts at boot, not delayed, and Windows restarts it one second
after a failure. Without --account it runs as LocalSystem, which may stop and end SQL Server's process; another account
needs these rights on SQL Server's service, and "Log on as a service".`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			config, err := filepath.Abs(path)
			if err != nil {
				return fmt.Errorf("find the configuration: %w", err)
			}
			password, err := readPassword(passwordFile)
			if err != nil {
				return err
			}
			return installService(config, account, password)
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file` that the service reads")
	cmd.Flags().StringVar(&account, "account", "", "`account` to run as, such as DOMAIN\\name (default LocalSystem)")
	cmd.Flags().StringVar(&passwordFile, "password-file", "",
		"`file` with the account's password, to be removed afterwards; none for a managed service account")
	return cmd
}

// readPassword reads a password from a file, because a command line is visible in the process list.
func readPassword(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	password, err := configfile.ReadSecret(path)
	if err != nil {
		return "", fmt.Errorf("read the account's password: %w", err)
	}
	return password, nil
}

func installService(config, account, password string) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	if err := filesys.RestrictDataDir(account); err != nil {
		return err
	}
	manager, err := mgr.Connect()
	if err != nil {
		return fmt.Errorf("connect to the service control manager (run this as administrator): %w", err)
	}
	defer manager.Disconnect()
	s, err := manager.CreateService(serviceName, self, mgr.Config{
		DisplayName: "Witness agent", StartType: mgr.StartAutomatic, ServiceStartName: account, Password: password,
		Description: "Renews the write leases of this host's databases, and fences them when a lease expires.",
	}, "service", "run", "--config", config)
	if err != nil {
		return fmt.Errorf("create service %s: %w", serviceName, err)
	}
	defer s.Close()
	again := mgr.RecoveryAction{Type: mgr.ServiceRestart, Delay: restartDelay}
	const forgetAfter = 24 * 60 * 60 // seconds
	if err := s.SetRecoveryActions([]mgr.RecoveryAction{again, again, again}, forgetAfter); err != nil {
		return errors.Join(fmt.Errorf("configure the service's recovery actions: %w", err), s.Delete())
	}
	// Also restart after a non-zero exit code, which the agent returns when it cannot persist its state.
	if err := s.SetRecoveryActionsOnNonCrashFailures(true); err != nil {
		fmt.Fprintln(os.Stderr, "witness-agent: the service restarts after a crash, but not after an error exit; enable "+
			"that in its recovery settings:", err)
	}
	if err := eventlog.InstallAsEventCreate(serviceName, eventlog.Error|eventlog.Warning|eventlog.Info); err != nil {
		// The source may be left from an earlier installation. The service works without it.
		fmt.Fprintln(os.Stderr, "witness-agent: cannot register the event log source:", err)
	}
	fmt.Printf("service %s is installed; start it with witness-agent service start\n", serviceName)
	return nil
}

func serviceVerb(use, short string, do func(*mgr.Service) error) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs, RunE: func(*cobra.Command, []string) error {
		manager, err := mgr.Connect()
		if err != nil {
			return fmt.Errorf("connect to the service control manager (run this as administrator): %w", err)
		}
		defer manager.Disconnect()
		s, err := manager.OpenService(serviceName)
		if err != nil {
			return fmt.Errorf("open service %s (create it with witness-agent service install): %w", serviceName, err)
		}
		defer s.Close()
		if err := do(s); err != nil {
			return fmt.Errorf("%s service %s: %w", use, serviceName, err)
		}
		return nil
	}}
}

func uninstallService(s *mgr.Service) error {
	if err := stopService(s); err != nil {
		return err
	}
	return errors.Join(s.Delete(), eventlog.Remove(serviceName))
}

func stopService(s *mgr.Service) error {
	_, err := s.Control(svc.Stop)
	if err != nil && !errors.Is(err, windows.ERROR_SERVICE_NOT_ACTIVE) {
		return err
	}
	for until := clock.Now().Add(stopTimeout); clock.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		st, err := s.Query()
		if err != nil || st.State == svc.Stopped {
			return err
		}
	}
	return fmt.Errorf("it has not stopped within %v", stopTimeout)
}

func printStatus(s *mgr.Service) error {
	st, err := s.Query()
	if err != nil {
		return err
	}
	words := map[svc.State]string{
		svc.Stopped: "stopped", svc.StartPending: "starting", svc.StopPending: "stopping", svc.Running: "running",
	}
	word, ok := words[st.State]
	if !ok {
		word = fmt.Sprintf("in state %d", st.State)
	}
	fmt.Printf("service %s is %s", serviceName, word)
	if st.ProcessId > 0 {
		fmt.Printf(", process %d", st.ProcessId)
	}
	fmt.Println()
	return nil
}

// serviceRun returns the command that the service control manager runs. It is explicit because detecting a service by
// its parent process is unreliable across Windows versions.
func serviceRun() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use: "run", Short: "run under the service control manager", Args: cobra.NoArgs, Hidden: true,
		RunE: func(*cobra.Command, []string) error {
			log, err := eventlog.Open(serviceName)
			if err != nil {
				return fmt.Errorf("open the event log: %w", err)
			}
			defer log.Close()
			s := &service{config: path, log: log}
			return errors.Join(svc.Run(serviceName, s), s.err)
		},
	}
	cmd.Flags().StringVar(&path, "config", defaultConfig, "configuration `file`")
	return cmd
}

// service adapts the agent to the service control manager.
type service struct {
	config string
	log    *eventlog.Log
	err    error
}

// eventID is the ID of every event log entry.
const eventID = 1

// Execute runs the agent until the service is stopped. Databases keep running, so that the next agent process,
// for example after an upgrade, can take over within the lease.
func (s *service) Execute(_ []string, requests <-chan svc.ChangeRequest, changes chan<- svc.Status) (bool, uint32) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- runAgent(ctx, s.config, false, logqueue.New(eventWriter{s.log})) }()
	running := svc.Status{State: svc.Running, Accepts: svc.AcceptStop | svc.AcceptShutdown}
	changes <- running
	_ = s.log.Info(eventID, "agent started with "+s.config)
	for {
		select {
		case err := <-ended:
			s.err = err
			if err != nil {
				_ = s.log.Error(eventID, err.Error())
				return true, uint32(exitCode(err))
			}
			return false, 0
		case r := <-requests:
			switch r.Cmd {
			case svc.Interrogate:
				changes <- running
			case svc.Stop, svc.Shutdown:
				changes <- svc.Status{State: svc.StopPending}
				cancel()
			}
		}
	}
}

// eventWriter writes each log line as an event log entry of the same level.
type eventWriter struct{ log *eventlog.Log }

func (w eventWriter) Write(line []byte) (int, error) {
	text := string(line)
	write := w.log.Info
	switch {
	case strings.Contains(text, "level=ERROR"), strings.Contains(text, `"level":"ERROR"`):
		write = w.log.Error
	case strings.Contains(text, "level=WARN"), strings.Contains(text, `"level":"WARN"`):
		write = w.log.Warning
	}
	if err := write(eventID, text); err != nil {
		return 0, err
	}
	return len(line), nil
}

var _ io.Writer = eventWriter{}

// startAgent installs the Windows service if necessary, and starts it.
func startAgent(_ context.Context, w io.Writer, path string, start bool) error {
	if !start {
		_, _ = fmt.Fprintln(w, "next: start the agent (witness-agent service install, then witness-agent service start)")
		return nil
	}
	manager, err := mgr.Connect()
	if err != nil {
		return fmt.Errorf("connect to the service control manager (run this as administrator): %w", err)
	}
	defer manager.Disconnect()
	agent, err := manager.OpenService(serviceName)
	if errors.Is(err, windows.ERROR_SERVICE_DOES_NOT_EXIST) {
		if path, err = filepath.Abs(path); err != nil {
			return fmt.Errorf("find the configuration: %w", err)
		}
		if err := installService(path, "", ""); err != nil {
			return err
		}
		agent, err = manager.OpenService(serviceName)
	}
	if err != nil {
		return fmt.Errorf("open service %s: %w", serviceName, err)
	}
	defer agent.Close()
	if err := agent.Start(); err != nil && !errors.Is(err, windows.ERROR_SERVICE_ALREADY_RUNNING) {
		return fmt.Errorf("start service %s: %w; the application event log has its messages", serviceName, err)
	}
	_, _ = fmt.Fprintln(w, "started the agent and enabled it at boot")
	return nil
}

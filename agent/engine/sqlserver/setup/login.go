package setup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// SQL Server's errors for a login that fails.
const (
	errLoginFailed   = 18456
	errLoginDisabled = 18470
)

// Change is a statement to run or, if it has none, the writing of the password file.
type Change struct {
	What      string
	statement tsql.Statement
	password  string
}

// How returns the change's statement without its secrets.
func (c Change) How() string {
	if c.password != "" {
		return "a random password, readable by the agent only"
	}
	return c.statement.String()
}

// agentLogin is the result of logging in as the agent.
type agentLogin struct {
	doctor.Server
	err         error
	hasPassword bool
	probed      []string // databases whose probe table the agent can update
}

func (p *Plan) tryAgent(ctx context.Context) (a agentLogin) {
	if p.Config.User == "" {
		return a // The agent's Windows account is not the one that runs this command.
	}
	_, a.err = p.storedPassword()
	if a.err != nil {
		return a
	}
	a.hasPassword = true
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	client := sqlserver.NewClient(p.Config, p.Config.ConnectAddress())
	defer client.Close()
	a.Server, a.err = doctor.Inspect(ctx, client)
	if a.err != nil {
		return a
	}
	for _, database := range p.Config.Probe {
		if rows, err := doctor.ProbeRows(ctx, client, database); err == nil && rows > 0 {
			a.probed = append(a.probed, database)
		}
	}
	return a
}

func (p *Plan) storedPassword() (string, error) {
	if p.Config.PasswordEnv != "" {
		if password := os.Getenv(p.Config.PasswordEnv); password != "" {
			return password, nil
		}
		return "", fmt.Errorf("the configuration takes the agent's password from %s, which is not set", p.Config.PasswordEnv)
	}
	password, err := configfile.ReadSecret(p.Config.PasswordFile)
	if err == nil && password == "" {
		err = fmt.Errorf("%s is empty: put the agent's password into it, or delete it", p.Config.PasswordFile)
	}
	return password, err
}

// loginChanges returns the changes that give the agent its login, its permissions and its probe tables.
func (p *Plan) loginChanges(s survey, agent agentLogin) ([]Change, error) {
	var changes []Change
	add := func(what string, statements ...tsql.Statement) {
		for _, statement := range statements {
			changes = append(changes, Change{What: what, statement: statement})
		}
	}
	logins := p.options.WindowsLogins
	if p.Config.User != "" {
		var err error
		if changes, err = p.sqlLoginChanges(s, agent); err != nil {
			return nil, err
		}
		logins = []string{p.Config.User}
	}
	for _, login := range logins {
		if _, exists := s.Logins[strings.ToLower(login)]; !exists && p.Config.User == "" {
			add("create the login "+login, tsql.CreateWindowsLogin(login))
		}
		if !agent.Sysadmin {
			add("grant "+login+" what "+doctor.EngineName(p.Mode)+" needs", recipe.Grants(p.Mode, login, agent.Permissions)...)
		}
		user := login
		if agent.Sysadmin || recipe.NeedsSysadmin(p.Mode) {
			user = ""
		}
		for _, database := range p.Config.Probe {
			if s.Writable(database) && !slices.Contains(agent.probed, database) {
				add("create the probe table in "+database, tsql.CreateProbe(database, user)...)
			}
		}
	}
	return changes, nil
}

func (p *Plan) sqlLoginChanges(s survey, agent agentLogin) ([]Change, error) {
	login := p.Config.User
	if agent.err == nil {
		return nil, nil
	}
	if s.WindowsLoginsOnly {
		return nil, usagef(`%s accepts only Windows logins. Name the agents' accounts, for LocalSystem with `+
			`--windows-login "NT AUTHORITY\SYSTEM" --windows-login "DOMAIN\PARTNER$", or enable mixed mode `+
			"authentication and restart the instance", s.Name)
	}
	if strings.EqualFold(login, s.Login) {
		return nil, usagef("%s is the administrator's login, whose password setup does not change: choose another --login",
			login)
	}
	_, exists := s.Logins[strings.ToLower(login)]
	var changes []Change
	password, err := p.storedPassword()
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && (exists || p.options.Second || p.options.LoginOnly):
		// A new password would lock out the agents that know the current one.
		return nil, usagef("the login %s needs the same password on every instance, and %s does not exist: copy that "+
			"file from the first host, or write the password into it", login, p.Config.PasswordFile)
	case missing:
		password = "Wa1-" + rand.Text() // the prefix has every class of characters that the password policy counts
		changes = append(changes, Change{What: "write " + p.Config.PasswordFile, password: password})
	case err != nil:
		return nil, fmt.Errorf("read the agent's password: %w", err)
	}
	if !exists {
		return append(changes, Change{
			What: "create the login " + login, statement: tsql.CreateLogin(login, password, recipe.SID(login)),
		}), nil
	}
	if !p.options.ResetPassword {
		return nil, usagef("the login %s exists and refuses the password in %s, and other agents may rely on it: copy "+
			"their password file, choose another --login, or pass --reset-password", login, p.Config.PasswordFile)
	}
	changes = append(changes, Change{What: "set the password of " + login, statement: tsql.SetPassword(login, password)})
	if sqlserver.NumberOf(agent.err) == errLoginDisabled {
		changes = append(changes, Change{What: "enable " + login, statement: tsql.EnableLogin(login)})
	}
	return changes, nil
}

// Apply makes the changes in order, stops at the first that fails, and returns those that it made. The password file
// comes first, so that a repeated command finds the password of a login that was created.
func (p *Plan) Apply(ctx context.Context) (done []engine.Fix, err error) {
	if len(p.Changes) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	client := sqlserver.NewClient(p.admin, p.admin.ConnectAddress())
	defer client.Close()
	err = p.asAdmin(func() error {
		for _, c := range p.Changes {
			if err := p.applyChange(ctx, client, c); err != nil {
				return fmt.Errorf("%s: %w; fix that, and repeat this command", c.What, err)
			}
			done = append(done, engine.Fix{What: c.What, How: c.How()})
		}
		return nil
	})
	if err == nil {
		if agent := p.tryAgent(ctx); agent.err != nil {
			err = fmt.Errorf("log in as %s after preparing that login: %w", p.Config.User, agent.err)
		}
	}
	return done, err
}

func (p *Plan) applyChange(ctx context.Context, client *sqlserver.Client, c Change) error {
	if c.password == "" {
		_, err := client.Admin(ctx, c.statement)
		return err
	}
	if err := filesys.MakeDir(filepath.Dir(p.Config.PasswordFile)); err != nil {
		return err
	}
	return filesys.Replace(p.Config.PasswordFile, []byte(c.password+"\n"), true)
}

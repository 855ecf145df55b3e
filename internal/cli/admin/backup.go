package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/cloud"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// storeTimeout is the time without progress after which a command cancels a request to a store.
const storeTimeout = 30 * time.Second

func newBackup(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup",
		Short: "Create and list restore points",
		Long: `A cluster that runs with --store creates a restore point every hour. 'moldau restore'
starts a new cluster from one of them.`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newBackupCreate(), t.newBackupList())
	return cmd
}

func (t *commandGroup) newBackupCreate() *cobra.Command {
	return &cobra.Command{
		Use:   "create",
		Short: "Create a restore point now",
		Long: `Create a restore point with all records that are committed now, and with the settings,
users, ACLs, quotas, schemas and group offsets. The point has no partial transaction.
It covers the topics that use tiered storage, and uploads only their newest records.

Clients keep working. The backup continues if this command is interrupted.`,
		Example: `  moldau backup create
  moldau backup create -o json`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error {
			point, err := s.admin.CreateBackup(ctx)
			if err != nil {
				return err
			}
			// The point exists even if a broker does not respond now, so use the status of the other brokers.
			store, err := s.admin.StoreStatus(ctx, nil)
			if err != nil {
				s.env.Warning("the restore point exists, but it is unknown whether the store has damaged segments: " +
					"run 'moldau store status'")
			}
			if warning := damageWarning(point.Covered, store.Damaged); warning != "" {
				s.env.Warning(warning)
			}
			return s.out.Write(point, RestorePointFacts(s.env, &point).Write)
		}),
	}
}

// damageWarning names the covered topics that have damaged segments. It returns "" if there are none.
func damageWarning(covered []string, damaged []storetag.Damage) string {
	topics := slices.DeleteFunc(slices.Clone(covered), func(topic string) bool {
		return !slices.ContainsFunc(damaged, func(d storetag.Damage) bool { return d.Topic == topic })
	})
	if len(topics) == 0 {
		return ""
	}
	return fmt.Sprintf("the store has damaged segments of %s, whose records a restore cannot bring back: "+
		"run 'moldau store status' to see their offsets", abbreviateList(topics))
}

func (t *commandGroup) newBackupList() *cobra.Command {
	return &cobra.Command{
		Use:   "list [URL]",
		Short: "List the restore points, with their age and the topics that they cover",
		Long: `List the restore points of the cluster, newest first. With the URL of a store, such as
s3://acme-kafka/prod, the command reads the store directly and needs no cluster. The JSON
output names all topics.`,
		Example: `  moldau backup list
  moldau backup list -o json`,
		Args: cmdline.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return t.run(runBackupList)(cmd, args)
			}
			location, err := objstore.ParseURL(args[0])
			if err != nil {
				return cmdline.AsUsage(err)
			}
			store, err := objstore.Open(location, vfs.Default, cloud.Open)
			if err != nil {
				return err
			}
			catalog := restorepoint.NewCatalog(objstore.WithTimeout(store, storeTimeout))
			if err := catalog.Refresh(cmd.Context()); err != nil {
				return err
			}
			return t.writeRestorePoints(storetag.BackupStatus{URL: store.String(), Points: catalog.Describe()})
		},
	}
}

func runBackupList(ctx context.Context, s *session, _ []string) error {
	status, err := s.admin.BackupStatus(ctx)
	switch {
	case err != nil:
		return err
	case status.URL == "":
		return errors.New("the cluster has no store for backups: start its nodes with --store URL")
	case status.StoreError != "":
		return errors.New(status.StoreError)
	}
	if err := s.writeRestorePoints(status); err != nil {
		return err
	}
	if r := status.Running; r != nil {
		s.env.Notef("The backup %s is running: %d of %d partitions are uploaded", r.ID, r.Uploaded, r.Partitions)
	}
	if f := status.LastFailure; f != nil {
		s.env.Notef("The last backup failed %s ago: %s", age(s.env, f.Time), f.Error)
	}
	return nil
}

func (t *commandGroup) writeRestorePoints(status storetag.BackupStatus) error {
	return t.out.Write(status.Points, func() error {
		if len(status.Points) == 0 {
			t.env.Notef("There is no restore point in %s", status.URL)
			return nil
		}
		table := cmdline.NewTable(t.env, "POINT", ">AGE", ">TOPICS", ">GROUPS", ">SIZE", "~NOT-COVERED")
		for _, p := range status.Points {
			if p.Damage != "" {
				table.Row(p.ID, age(t.env, p.Time), "", "", "", "")
				t.env.Notef("moldau: %s", p.Damage)
				continue
			}
			var uncovered []string
			for _, topic := range p.Uncovered {
				uncovered = append(uncovered, topic.Topic)
			}
			table.Row(p.ID, age(t.env, p.Time), len(p.Covered), p.Groups, human.Bytes(p.Bytes),
				abbreviateList(uncovered))
		}
		return table.Write()
	})
}

// RestorePointFacts returns the description of a restore point for a terminal.
func RestorePointFacts(env *cmdline.Env, p *storetag.RestorePoint) *cmdline.Facts {
	facts := cmdline.NewFacts(env)
	facts.Add("Restore point", p.ID)
	facts.Add("Time", fmt.Sprintf("%s (%s ago)", human.Time(p.Time), age(env, p.Time)))
	facts.Add("Covered", abbreviateList(p.Covered))
	var uncovered []string
	for _, t := range p.Uncovered {
		uncovered = append(uncovered, fmt.Sprintf("%s (%s)", t.Topic, t.Reason))
	}
	if len(uncovered) > 0 {
		facts.Add("Not covered", env.Warn(abbreviateList(uncovered)))
	}
	facts.Add("Records", fmt.Sprintf("%s in %s", human.Bytes(p.Bytes), human.Count(p.Partitions, "partition")))
	facts.Add("Groups", p.Groups)
	return facts
}

func age(env *cmdline.Env, t time.Time) string {
	return human.Duration(max(env.Now().Sub(t), 0).Truncate(time.Second))
}

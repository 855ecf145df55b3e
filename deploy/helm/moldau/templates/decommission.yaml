{{- /*
The decommission Job drains the nodes that an upgrade is about to remove. It runs before every upgrade, and does
nothing if the cluster has no such nodes. It asks the cluster instead of comparing with the previous values, because
those are unknown to 'helm template' and to Argo CD. Argo CD also runs it before the first installation, when the
Service does not exist yet.
*/}}
{{- define "moldau.decommissionScript" -}}
{{- $pools := include "moldau.pools" . | fromYamlArray }}{{ $keep := list -}}
{{- range $pools -}}
{{- $keep = append $keep (printf "%d-%d" (int .firstID) (add .firstID .values.replicaCount -1)) -}}
{{- end -}}
if nslookup -type=a {{ include "moldau.name" . }}.{{ include "moldau.domain" . }}. | grep -q NXDOMAIN; then
  echo "The cluster does not exist yet."
  exit 0
fi
exec moldau cluster decommission --keep {{ join "," $keep }} --yes
{{- end }}
{{- $script := include "moldau.decommissionScript" . }}
{{- /* The command fails when a later upgrade cancels the decommission. A retry would start it again. */}}
{{ include "moldau.job" (list . (dict "name" "decommission" "hooks" "pre-upgrade,pre-rollback" "retries" 0
  "script" $script)) }}

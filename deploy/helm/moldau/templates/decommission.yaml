{{- /*
The decommission Job drains the nodes that an upgrade is about to remove. It runs before every upgrade, and does
nothing if the cluster has no such nodes.

The previous values are unknown to 'helm template' and to Argo CD, so the Job reads the installed layout from the
brokers' ConfigMap, which the upgrade has not changed yet. Argo CD also runs the Job before the first installation.
*/}}
{{- define "moldau.decommissionScript" -}}
wanted='{{ include "moldau.layout" . }}'
if [ -z "${INSTALLED:-}" ]; then
  echo "The cluster does not exist yet."
  exit 0
fi
{{- /* Only a layout with separate controllers contains a comma. */}}
if [ "${INSTALLED//[^,]/}" != "${wanted//[^,]/}" ]; then
  echo "controllers.replicaCount cannot change from 0 or to 0 after the installation: restore its previous value" >&2
  exit 1
fi
{{- /* The network of a new pod may need a few seconds. Without arguments, the command changes nothing. */}}
for _ in 1 2 3 4; do
  if moldau cluster decommission; then
    exec moldau cluster decommission --keep {{ include "moldau.nodeIDs" . }} --yes
  fi
  sleep 5
done
if [ "$INSTALLED" != "$wanted" ]; then
  echo "The cluster does not respond, so it cannot change from $INSTALLED to $wanted: repair it first." >&2
  exit 1
fi
echo "The cluster does not respond. The upgrade continues, because it removes no node and may repair the cluster."
{{- end }}
{{- $script := include "moldau.decommissionScript" . }}
{{- $layout := dict "name" (include "moldau.name" .) "key" "layout" "optional" true }}
{{- $env := list (dict "name" "INSTALLED" "valueFrom" (dict "configMapKeyRef" $layout)) }}
{{- /* The command fails when a later upgrade cancels the decommission. A retry would start it again. */}}
{{ include "moldau.job" (list . (dict "name" "decommission" "hooks" "pre-upgrade,pre-rollback" "retries" 0
  "script" $script "env" $env)) }}

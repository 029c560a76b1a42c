# What the scenario `s3-tools` does after the lines in docs/guides/s3-clients.md.
cat > main.tf <<'END'
variable "text" {}
resource "terraform_data" "note" {
  input            = var.text
  triggers_replace = var.text
  # While the file `hold` is there, the apply goes on, and has the lock.
  provisioner "local-exec" { command = "touch holding; while [ -e hold ]; do sleep 0.1; done" }
}
output "text" { value = terraform_data.note.output }
END
tofu apply -auto-approve -var text=first
rm holding

touch hold
tofu apply -auto-approve -var text=second &
until [ -e holding ] || ! kill -0 $!; do sleep 0.1; done
refused=$(tofu apply -auto-approve -var text=third 2>&1 || true)
rm hold
wait $!
grep -q 'Error acquiring the state lock' <<<"$refused"

# Another working copy finds the state, and no lock.
rm -r .terraform
tofu init
[ "$(tofu output -raw text)" = second ]
tofu destroy -auto-approve -var text=second

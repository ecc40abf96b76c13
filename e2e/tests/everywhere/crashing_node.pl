# A mock node that makes and stores ten blocks a second: crashing_node.pl DEFECT
# Each defect has a window of one call:
#   height-first     stores the new height before the block
#   remove-first     removes its checkpoint before it renames the new one, at every tenth block, at a start and at the end
#   empty-identity   creates its identity in place, and never replaces an empty one
my ($defect) = @ARGV;
$| = 1;
$SIG{PIPE} = 'IGNORE';
my $must_stop;
$SIG{TERM} = sub { $must_stop = 1 };

# The image has no modules, so these use the numbers of rt_sigprocmask and fsync on x86-64.
# Perl sets no SA_RESTART, so SIGTERM would fail a disk call that waits for the listener with EINTR.
sub hold_sigterm {
    my $sigterm = pack('Q', 1 << 14);
    syscall(14, $_[0] ? 0 : 1, $sigterm, 0, 8) == 0 or die "cannot mask SIGTERM: $!\n";
}
hold_sigterm(1);

sub put {
    my ($mode, $name, $text) = @_;
    open(my $file, $mode, "data/$name") or die "cannot write: $!\n";
    syswrite($file, $text) && syscall(74, fileno $file) == 0 or die "cannot write: $!\n";
}

sub replace {
    my ($name, $text, $removes_first) = @_;
    put('>', "$name.new", $text);
    unlink("data/$name") if $removes_first;
    rename("data/$name.new", "data/$name") or die "cannot write: $!\n";
}

sub lines {
    open(my $file, '<', "data/$_[0]") or return;
    local $/ = "\n";
    return <$file>;
}

sub checkpoint { replace('checkpoint', "{}\n", $defect eq 'remove-first') }

die "the identity is empty\n" if -z 'data/identity';
if (!-e 'data/identity') {
    $defect eq 'empty-identity' ? put('>', 'identity', "me\n") : replace('identity', "me\n");
}
my $height = () = lines('blocks');
die "the store lacks a block\n" if (lines('height'))[0] > $height;
die "the checkpoint is missing\n" if $height > 0 && !-e 'data/checkpoint';
checkpoint();

my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
bind($server, pack('S n x12', $af_inet, 26601)) or die $!;
listen($server, 256) or die $!;
vec(my $waiting, fileno $server, 1) = 1;
$/ = "\r\n\r\n";
my $left = 0.1;
until ($must_stop) {
    hold_sigterm(0);
    (my $found, $left) = select(my $ready = $waiting, undef, undef, $left);
    hold_sigterm(1);
    if ($found > 0 && accept(my $client, $server)) {
        my ($wanted) = <$client> =~ m{^GET /block/(\d+)};
        my $body = $wanted ? qq("id-$wanted") : $height;
        print $client "HTTP/1.0 200 OK\r\nContent-Length: ", length $body, "\r\n\r\n$body";
    }
    next if $left > 0;
    $left = 0.1;
    $height++;
    replace('height', "$height\n") if $defect eq 'height-first';
    put('>>', 'blocks', "id-$height\n");
    replace('height', "$height\n") if $defect ne 'height-first';
    checkpoint() if $height % 10 == 0;
}
checkpoint();

//! The settings and the users of an image.

use netsplit_images::{Error, Image};
use serde_json::json;

use crate::assert_fails;
use crate::build::{Tar, image, tar};
use crate::lab::Lab;

fn with_user(lab: &Lab, layer: &Tar, user: &str) -> Image {
    let mut built = image([layer.clone()]);
    built.config["config"] = json!({"User": user, "Env": ["A=1=2", "B="], "WorkingDir": "/app"});
    lab.unpack(&built).unwrap()
}

#[test]
fn the_user_is_resolved_as_in_a_container() {
    let lab = Lab::new();
    let passwd = "root:x:0:0::/root:/bin/sh\nbroken\nnode:x:1000:1001::/home/node:/bin/sh\n";
    let layer = tar().file("etc/passwd", passwd).file("etc/group", "staff:x:50:\n");
    for (user, replacement, ids) in [
        ("", None, (0, 0)),
        ("node", None, (1000, 1001)),
        ("1000", None, (1000, 1001)),
        ("node:staff", None, (1000, 50)),
        ("7", None, (7, 0)),
        ("7:8", None, (7, 8)),
        ("nobody:staff", Some(1000), (1000, 1001)),
    ] {
        assert_eq!(with_user(&lab, &layer, user).ids(replacement).unwrap(), ids, "{user}");
    }
    assert_fails!(with_user(&lab, &layer, "nobody").ids(None), Error::UnknownUser { .. });
    assert_fails!(with_user(&lab, &layer, "node:wheel").ids(None), Error::UnknownUser { .. });
    let image = with_user(&lab, &layer, "node");
    assert_eq!((image.home(1000).unwrap().as_deref(), image.home(7).unwrap()), (Some("/home/node"), None));
    assert_eq!(image.environment, [("A".into(), "1=2".into()), ("B".into(), String::new())]);
    assert_eq!(image.working_dir, "/app");
}

#[test]
fn a_linked_passwd_is_read_inside_the_image() {
    let lab = Lab::new();
    let on_host = lab.write("passwd", "node:x:1:1::/:/bin/sh\n").display().to_string();
    let layer = tar().symlink("etc/passwd", &on_host);
    assert_fails!(with_user(&lab, &layer, "node").ids(None), Error::UnknownUser { .. });
    let layer = layer.file(&on_host, "node:x:2:2::/:/bin/sh\n");
    assert_eq!(with_user(&lab, &layer, "node").ids(None).unwrap(), (2, 2));
}
